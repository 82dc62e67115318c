//! Sends messages as plain text by SMTP.

use std::time::Duration;

use campanile_api::notify::NotifyMessage;
use lettre::message::header::{HeaderName, HeaderValue};
use lettre::message::{Mailbox, SinglePart};
use lettre::transport::smtp::authentication::Credentials;
use lettre::transport::smtp::client::{Certificate, Tls, TlsParameters};
use lettre::transport::smtp::{Error, SMTP_PORT, SUBMISSION_PORT, SUBMISSIONS_PORT};
use lettre::{AsyncSmtpTransport, AsyncTransport, Message, Tokio1Executor};
use rustls::pki_types::CertificateDer;

use super::SendError;
use crate::config::{Smtp, SmtpTls};

/// Maximum time for one command of the mail server.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(10);

type Transport = AsyncSmtpTransport<Tokio1Executor>;

/// The configured mail server.
pub(super) struct Mailer {
    transport: Transport,
    from: Mailbox,
}

impl Mailer {
    /// Creates a client for the mail server. Returns `None` if there is none.
    pub(super) fn new(smtp: &Smtp, authorities: &[CertificateDer<'_>]) -> Result<Option<Self>, String> {
        let (Some(host), Some(from)) = (&smtp.host, &smtp.from) else { return Ok(None) };
        let from: Mailbox = from.parse().map_err(|error| format!("smtp.from is not valid: {error}"))?;
        let parameters = || {
            let mut builder = TlsParameters::builder(host.clone());
            for authority in authorities {
                builder = builder.add_root_certificate(Certificate::from_der(authority.to_vec())?);
            }
            builder.build()
        };
        let (tls, usual_port) = match smtp.tls {
            SmtpTls::Starttls => (parameters().map(Tls::Required), SUBMISSION_PORT),
            SmtpTls::Tls => (parameters().map(Tls::Wrapper), SUBMISSIONS_PORT),
            SmtpTls::None => (Ok(Tls::None), SMTP_PORT),
        };
        let tls = tls.map_err(|error| format!("cannot use TLS for smtp.host: {error}"))?;
        let port = if smtp.port > 0 { smtp.port } else { usual_port };
        // `dangerous` only means that the caller sets up TLS.
        let mut builder =
            Transport::builder_dangerous(host.as_str()).tls(tls).port(port).timeout(Some(COMMAND_TIMEOUT));
        if let (Some(user), Some(password)) = (&smtp.user, &smtp.password) {
            builder = builder.credentials(Credentials::new(user.clone(), password.expose().to_owned()));
        }
        Ok(Some(Self { transport: builder.build(), from }))
    }

    /// Sends a message to one address. A repeated message has the same `Message-ID`.
    pub(super) async fn send(&self, to: &str, message: &NotifyMessage) -> Result<(), SendError> {
        let to: Mailbox = to.parse().map_err(|error| format!("the address is not valid: {error}"))?;
        let id = format!("<{}@{}>", message.id, self.from.email.domain());
        let email = Message::builder()
            .from(self.from.clone())
            .to(to)
            .subject(message.subject.as_str())
            .message_id(Some(id))
            // Prevents automatic replies (RFC 3834).
            .raw_header(HeaderValue::new(
                HeaderName::new_from_ascii_str("Auto-Submitted"),
                "auto-generated".into(),
            ))
            .singlepart(SinglePart::plain(message.text.clone()))
            .map_err(|error| format!("the message is not valid: {error}"))?;
        let sent = self.transport.send(email).await;
        sent.map(drop)
            .map_err(|error| SendError { is_permanent: is_permanent(&error), ..error.to_string().into() })
    }
}

/// Returns true if the server rejects the address or the message. A rejected login (53x) can be corrected.
fn is_permanent(error: &Error) -> bool {
    error.status().is_some_and(|code| (550..560).contains(&u16::from(code)))
}
