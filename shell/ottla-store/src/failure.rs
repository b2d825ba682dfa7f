//! Turns an error of `object_store` into a short message with its cause. The original text has the URL and the whole response, and
//! a response may quote the request with its tokens.

use object_store::{Error, RetryError};
use ottla_env::store::{StoreError, StoreFault};

/// The texts for the error messages of one bucket.
#[derive(Clone)]
pub(crate) struct FailureWords {
    /// The names of the environment variables that hold the credentials.
    pub(crate) keys: &'static str,
    pub(crate) secrets: Vec<String>,
}

impl FailureWords {
    pub(crate) fn of(&self, error: &Error) -> StoreError {
        let Some((request, status)) = request_of(error).and_then(|one| Some((one, one.status()?)))
        else {
            let cause = causes(error).last().unwrap_or(error).to_string();
            return StoreError::new(StoreFault::Failed, self.hidden(&cause));
        };
        let body = request.body().unwrap_or_default();
        let code = element(body, "Code").unwrap_or_default();
        let mut text = format!("the store answers {status}");
        for part in [Some(code), element(body, "Message")].into_iter().flatten() {
            text.extend(part.lines().next().map(|line| format!(": {}", self.hidden(line))));
        }
        let (fault, advice) = match (status.as_u16(), code) {
            (_, "NoSuchBucket" | "ContainerNotFound") => {
                (StoreFault::Unusable, " (create the bucket, or correct its name)".to_owned())
            }
            (301, _) | (_, "AuthorizationHeaderMalformed") => {
                (StoreFault::Unusable, " (set AWS_REGION to the bucket's region)".to_owned())
            }
            // Ceph sends this with the status 403.
            (_, "QuotaExceeded") => {
                (StoreFault::Failed, " (make room, or raise the quota)".to_owned())
            }
            (401 | 403, _) | (_, "ExpiredToken" | "InvalidToken") => {
                (StoreFault::Denied, format!(" (check {}, and their rights)", self.keys))
            }
            (404, _) => (StoreFault::Missing, String::new()),
            _ => (StoreFault::Failed, String::new()),
        };
        StoreError::new(fault, text + &advice)
    }

    pub(crate) fn hidden(&self, text: &str) -> String {
        let secrets = self.secrets.iter().filter(|secret| secret.len() >= SECRET_BYTES_MIN);
        secrets.fold(text.to_owned(), |text, secret| text.replace(secret, "[hidden]"))
    }
}

/// Whether the store has refused a write because it has no checksum, as S3 does in a bucket with a default retention of Object Lock.
pub(crate) fn asks_for_checksum(error: &Error) -> bool {
    request_of(error).is_some_and(|request| {
        let body = request.body().unwrap_or_default().to_ascii_lowercase();
        request.status().is_some_and(|status| status == 400)
            && ["content-md5", "x-amz-checksum"].iter().any(|header| body.contains(header))
    })
}

fn request_of(error: &Error) -> Option<&RetryError> {
    causes(error).find_map(|cause| cause.downcast_ref())
}

fn causes(error: &Error) -> impl Iterator<Item = &(dyn std::error::Error + 'static)> {
    let first: &(dyn std::error::Error + 'static) = error;
    std::iter::successors(Some(first), |error| (*error).source())
}

/// The text of an element of an error in XML.
fn element<'a>(body: &'a str, name: &str) -> Option<&'a str> {
    let (_, rest) = body.split_once(&format!("<{name}>"))?;
    Some(rest.split_once('<')?.0)
}

/// Secrets shorter than this are not masked in error messages, because that would garble ordinary words.
const SECRET_BYTES_MIN: usize = 6;
