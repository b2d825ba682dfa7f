//! The errors of the catalog, in the form of Iceberg's `IcebergErrorResponse`.

use hyper::StatusCode;
use hyper::header::{HeaderValue, RETRY_AFTER, WWW_AUTHENTICATE};
use ottla_env::store::{StoreError, StoreFault};
use ottla_http::answer::{self, HttpResponse, JSON};
use serde_json::json;

pub(crate) struct CatalogError {
    pub(crate) kind: ErrorKind,
    pub(crate) message: String,
}

pub(crate) type CatalogResult<T = HttpResponse> = Result<T, CatalogError>;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ErrorKind {
    NotAuthorized,
    NoSuchRoute,
    NoSuchNamespace,
    NoSuchTable,
    Unsupported,
    ServerError,
    Unavailable,
}

impl ErrorKind {
    pub(crate) fn with(self, message: impl Into<String>) -> CatalogError {
        CatalogError { kind: self, message: message.into() }
    }
}

impl From<StoreError> for CatalogError {
    fn from(error: StoreError) -> CatalogError {
        let kind = match error.fault {
            StoreFault::Failed => ErrorKind::Unavailable,
            _ => ErrorKind::ServerError,
        };
        kind.with(format!("the catalog cannot read its store: {error}"))
    }
}

impl CatalogError {
    pub(crate) fn into_response(self) -> HttpResponse {
        let (status, name) = match self.kind {
            ErrorKind::NotAuthorized => (StatusCode::UNAUTHORIZED, "NotAuthorizedException"),
            ErrorKind::NoSuchRoute => (StatusCode::NOT_FOUND, "NotFoundException"),
            ErrorKind::NoSuchNamespace => (StatusCode::NOT_FOUND, "NoSuchNamespaceException"),
            ErrorKind::NoSuchTable => (StatusCode::NOT_FOUND, "NoSuchTableException"),
            ErrorKind::Unsupported => (StatusCode::NOT_ACCEPTABLE, "UnsupportedOperationException"),
            ErrorKind::ServerError => (StatusCode::INTERNAL_SERVER_ERROR, "InternalServerError"),
            ErrorKind::Unavailable => {
                (StatusCode::SERVICE_UNAVAILABLE, "ServiceUnavailableException")
            }
        };
        let body =
            json!({"error": {"message": self.message, "type": name, "code": status.as_u16()}});
        let mut response = answer::with_status(status, answer::whole(JSON, body.to_string()));
        response.headers_mut().extend(match self.kind {
            ErrorKind::NotAuthorized => {
                Some((WWW_AUTHENTICATE, HeaderValue::from_static("Bearer")))
            }
            ErrorKind::Unavailable => Some((RETRY_AFTER, HeaderValue::from_static("1"))),
            _ => None,
        });
        response
    }
}
