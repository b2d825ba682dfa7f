//! Turns the headers of a record into HTTP headers (`--forward-headers`).
//!
//! Any producer can choose their names and values. So they are percent-encoded where HTTP would give a byte a meaning, and they
//! never replace a header that frames, routes or authenticates the request.

use hyper::HeaderMap;
use hyper::header::{HeaderName, HeaderValue};
use ottla_admin::{CommandResult, Failure};
use ottla_client::ConsumedRecord;
use percent_encoding::{AsciiSet, CONTROLS, NON_ALPHANUMERIC, percent_encode};

/// Names in lower case. One that ends with `*` is a prefix.
pub(crate) struct ForwardedHeaders(Vec<String>);

impl ForwardedHeaders {
    pub(crate) fn new(names: &[String]) -> CommandResult<ForwardedHeaders> {
        let names = Vec::from_iter(names.iter().map(|name| name.trim().to_ascii_lowercase()));
        for name in &names {
            if name.is_empty() || name.strip_suffix('*').unwrap_or(name).contains('*') {
                let text =
                    "write --forward-headers as names with commas, and * only at the end of a name";
                return Err(Failure::Input(text.to_owned()));
            }
            if is_protected(name) {
                return Err(Failure::Input(format!("a record may not set the header {name}")));
            }
        }
        Ok(ForwardedHeaders(names))
    }

    /// The chosen headers of a record. An error says why HTTP cannot carry them.
    pub(crate) fn of(&self, record: &ConsumedRecord) -> Result<HeaderMap, String> {
        let mut headers = HeaderMap::new();
        if self.0.is_empty() {
            return Ok(headers);
        }
        for (name, value) in &record.headers {
            let name = name.to_ascii_lowercase();
            if !self.is_chosen(&name) || is_protected(&name) {
                continue;
            }
            // The bindings of CloudEvents for Kafka and for HTTP differ in the prefix.
            let (name, encoded_bytes) = match name.strip_prefix("ce_") {
                Some(attribute) => (format!("ce-{attribute}"), IN_CLOUD_EVENT),
                None => (name, IN_VALUE),
            };
            let name = percent_encode(name.as_bytes(), IN_NAME).to_string();
            let value =
                percent_encode(value.as_deref().unwrap_or_default(), encoded_bytes).to_string();
            let name = HeaderName::try_from(name).map_err(|error| error.to_string())?;
            let value = HeaderValue::try_from(value).map_err(|error| error.to_string())?;
            if headers.len() >= HEADERS_MAX {
                return Err(format!("there are more than {HEADERS_MAX}"));
            }
            headers.append(name, value);
        }
        Ok(headers)
    }

    fn is_chosen(&self, name: &str) -> bool {
        self.0
            .iter()
            .any(|own| own.strip_suffix('*').map_or(own == name, |prefix| name.starts_with(prefix)))
    }
}

fn is_protected(name: &str) -> bool {
    const NAMES: [&str; 15] = [
        "authorization",
        "connection",
        "content-encoding",
        "content-length",
        "cookie",
        "expect",
        "forwarded",
        "host",
        "keep-alive",
        "te",
        "trailer",
        "transfer-encoding",
        "upgrade",
        "x-http-method-override",
        "x-real-ip",
    ];
    const PREFIXES: [&str; 4] = ["ottla-", "proxy-", "webhook-", "x-forwarded-"];
    // Servers in the tradition of CGI take an underscore for a hyphen.
    let name = name.replace('_', "-");
    NAMES.contains(&name.as_str()) || PREFIXES.iter().any(|prefix| name.starts_with(prefix))
}

const HEADERS_MAX: usize = 1000;
/// The ASCII bytes that are encoded. All other bytes are too.
const IN_NAME: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');
const IN_VALUE: &AsciiSet = &CONTROLS.add(b'%');
const IN_CLOUD_EVENT: &AsciiSet = &IN_VALUE.add(b' ').add(b'"');
