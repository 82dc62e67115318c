//! Sign-in at an OpenID Connect issuer, as JSON. Types that contain a code or a token have no `Debug`.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::token::Whoami;
use crate::wire::object_reader::{ObjectReader, from_json};

/// Where users can sign in.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct SignInProvider {
    /// The URL of the issuer. `null` if users need a token.
    pub issuer: Option<String>,
}

/// Starts the sign-in of a browser.
#[derive(Debug, ToSchema)]
pub struct AuthorizeRequest {
    /// The URL of the dashboard, without query and fragment. It must be registered at the issuer.
    pub redirect_uri: String,
}

/// A started sign-in of a browser.
#[derive(Serialize, Deserialize, ToSchema)]
pub struct Authorization {
    /// The page of the issuer that the browser opens next.
    pub url: String,
}

/// The parameters with which the issuer has sent a browser back.
#[derive(ToSchema)]
pub struct CallbackRequest {
    /// The value that identifies the sign-in.
    pub state: String,
    /// The authorization code. Required unless there is an `error`.
    pub code: Option<String>,
    /// Why the issuer has refused, such as `access_denied`.
    pub error: Option<String>,
    /// The reason as a text.
    pub error_description: Option<String>,
}

/// A started sign-in of a program. The user confirms it in a browser, on any machine.
#[derive(Serialize, Deserialize, ToSchema)]
pub struct DeviceAuthorization {
    /// The secret with which the program asks for the result.
    pub device_code: String,
    /// The code that the user enters or compares.
    pub user_code: String,
    /// The page of the issuer that the user opens.
    pub verification_uri: String,
    /// The same page with the code. `null` if the issuer has none.
    pub verification_uri_complete: Option<String>,
    /// How long the codes are valid, in seconds.
    pub expires_in: u64,
    /// How long the program waits before each request for the result, in seconds.
    pub interval: u64,
}

/// Asks for the result of the sign-in of a program.
#[derive(ToSchema)]
pub struct DeviceTokenRequest {
    /// The code from the start of the sign-in.
    pub device_code: String,
}

/// The result of the sign-in of a program.
#[derive(Serialize, Deserialize, ToSchema)]
pub struct DeviceResult {
    /// The credentials. `null` until the user has confirmed.
    pub credentials: Option<SignInCredentials>,
    /// If true, the program must wait 5 seconds longer between its requests from now on.
    pub slow_down: bool,
}

/// The credentials of a signed-in program.
#[derive(Serialize, Deserialize, ToSchema)]
pub struct SignInCredentials {
    /// The bearer token. Only this cluster accepts it.
    pub token: String,
    /// How long the bearer token is accepted, in seconds.
    pub expires_in: u64,
    /// Gets the next credentials, and replaces the previous refresh token. `null` if the issuer gives none.
    pub refresh_token: Option<String>,
    /// The user.
    pub user: Whoami,
}

/// Names the sign-in to renew.
#[derive(ToSchema)]
pub struct RefreshRequest {
    /// The newest refresh token of a program. A browser leaves it out, because its cookie has it.
    pub refresh_token: Option<String>,
}

/// Names the sign-in to end.
#[derive(ToSchema)]
pub struct RevokeRequest {
    /// The newest refresh token of a program.
    pub refresh_token: String,
}

from_json!(AuthorizeRequest { redirect_uri: "such as \"https://cron.example.com/\"" });
from_json!(CallbackRequest {
    state: "the parameter of the address",
    code,
    error,
    error_description,
} => |request, fields| request.check(fields));
from_json!(DeviceTokenRequest { device_code: "the code from the start of the sign-in" });
from_json!(RefreshRequest { refresh_token });
from_json!(RevokeRequest { refresh_token: "the newest refresh token" });

impl CallbackRequest {
    fn check(&self, fields: &ObjectReader<'_>) {
        if self.code.is_none() && self.error.is_none() {
            fields.add_error("code", "is missing", "the parameter of the address");
        }
    }
}
