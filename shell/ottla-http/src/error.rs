//! The errors of routes, in the form that Confluent's registry and proxy share: `{"error_code":…,"message":…}`.

use hyper::StatusCode;
use ottla_client::Error;
use ottla_protocol::ErrorCode;

/// A refused or failed request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HttpError {
    pub status: StatusCode,
    pub code: u32,
    pub message: String,
}

pub type HttpResult<T> = Result<T, HttpError>;

impl HttpError {
    /// `code` is a status, or a status with two more digits: 404, 40401.
    pub fn new(code: u32, message: impl Into<String>) -> HttpError {
        let status = u16::try_from(if code < 1000 { code } else { code / 100 }).unwrap_or(0);
        let status = StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        HttpError { status, code, message: message.into() }
    }

    pub fn to_json(&self) -> String {
        serde_json::json!({"error_code": self.code, "message": self.message}).to_string()
    }
}

impl From<Error> for HttpError {
    fn from(error: Error) -> HttpError {
        use ErrorCode as K;
        let code = match error.code() {
            Some(K::UnknownTopicOrPartition | K::UnknownTopicId) => 40401,
            Some(K::GroupIdNotFound | K::ResourceNotFound) => 404,
            Some(
                K::TopicAuthorizationFailed
                | K::GroupAuthorizationFailed
                | K::ClusterAuthorizationFailed
                | K::TransactionalIdAuthorizationFailed,
            ) => 40301,
            Some(K::ThrottlingQuotaExceeded) => 429,
            Some(K::MessageTooLarge | K::RecordListTooLarge) => 413,
            Some(K::UnknownServerError) => 50002,
            _ if error.is_retriable() => 50301,
            Some(_) => 40002,
            None if matches!(error, Error::Invalid(_)) => 40002,
            None => 50002,
        };
        HttpError::new(code, error.to_string())
    }
}
