//! The parameter `where`: a filter of records in CEL.

use ottla_http::call::HttpCall;
use ottla_http::error::{HttpError, HttpResult};
use ottla_http::work;
use ottla_table::filter::RecordFilter;

/// Parses the filter in the query. An invalid filter is rejected with `status`.
pub fn of_query(call: &HttpCall, status: u32) -> HttpResult<Option<RecordFilter>> {
    let mut given = call.queries("where").filter(|text| !text.trim().is_empty());
    let Some(text) = given.next() else { return Ok(None) };
    if given.next().is_some() {
        return Err(HttpError::new(status, "send one filter, and join its conditions with &&"));
    }
    let parsed = work::aside(true, || ottla_env::contained(|| text.parse::<RecordFilter>()));
    match parsed.map_err(|panic| HttpError::new(status, panic.to_string()))? {
        Ok(filter) => Ok(Some(filter)),
        Err(mistake) => Err(HttpError::new(status, mistake.to_string())),
    }
}
