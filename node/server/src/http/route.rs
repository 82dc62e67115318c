//! Registers handlers under one type, to keep the build short.
//!
//! axum instantiates its service adapters for every type of handler, and the compiler proves again for each adapter
//! that the handler's future is `Send`.

use axum::extract::Request;
use axum::handler::Handler;
use axum::response::Response;
use futures_util::future::BoxFuture;
use utoipa_axum::router::UtoipaMethodRouter;

use super::App;

/// A handler whose type does not depend on its extractors or its future.
#[derive(Clone, Copy)]
pub(super) struct ErasedHandler(pub(super) fn(Request, App) -> BoxFuture<'static, Response>);

impl Handler<(), App> for ErasedHandler {
    type Future = BoxFuture<'static, Response>;

    fn call(self, request: Request, app: App) -> Self::Future {
        self.0(request, app)
    }
}

/// Builds the handlers of one path with their documentation. Each path has its own copy of every schema that it uses, so
/// all of them at once would take 30 MB.
pub(super) type BuildRoute = fn() -> UtoipaMethodRouter<App>;

/// Like [`utoipa_axum::routes!`], but returns a [`BuildRoute`]: `routes!(schedules: get, put)`.
macro_rules! routes {
    ($($module:ident)::+ : $($handler:ident),+) => {|| {
        // Also imports the types that `#[utoipa::path]` generates, which utoipa finds by the name of the handler.
        use $($module)::+::*;
        $(let $handler = $crate::http::route::ErasedHandler(|request, app| {
            axum::handler::Handler::call($handler, request, app)
        });)+
        utoipa_axum::routes!($($handler),+)
    }};
}

pub(super) use routes;
