//! Turns the handlers of pages and of changes into HTTP routes.

use std::sync::Arc;

use hyper::Method;
use hyper::header::{ACCEPT, CACHE_CONTROL, CONTENT_DISPOSITION, CONTENT_TYPE, HeaderValue};
use hyper::http::request::Parts;
use ottla_client::NodeBuild;
use ottla_console::layout::{ConsolePage, PageContext};
use ottla_console::place::RootPath;
use ottla_console::table::TableQuery;
use ottla_console::{assets, link};
use ottla_http::answer::{self, HTML, HttpResponse, JSON};
use ottla_http::call::HttpCall;
use ottla_http::error::{HttpError, HttpResult};
use ottla_http::route::{HttpRoute, RouteRight};
use ottla_http::sign_on::{ClaimedGroups, SignOnSession};
use ottla_http::sites;
use ottla_protocol::acl::{AclOperation, AclResourceType};
use ottla_table::export;
use percent_encoding::percent_decode_str;

use super::change::{ActionForm, ConsoleChange, render_error};
use crate::stats;

pub(super) const CSV: &str = "text/csv; charset=utf-8";

/// A page as HTML, or with `?format=json` or `?format=csv`.
pub(super) fn page<P: ConsolePage, F>(
    pattern: &'static str,
    right: RouteRight,
    summary: &'static str,
    handler: impl Fn(Arc<HttpCall>) -> F + Send + Sync + 'static,
) -> HttpRoute
where
    F: Future<Output = HttpResult<P>> + Send + 'static,
{
    let serve = move |call: HttpCall| {
        let call = Arc::new(call);
        let filling = handler(Arc::clone(&call));
        async move {
            let page = filling.await?;
            match wanted_format(&call)?.as_str() {
                "html" => Ok(answer::whole(HTML, document(&call, &page)?)),
                format => as_data(&call, format, serde_json::to_string(&page)),
            }
        }
    };
    HttpRoute::new((Method::GET, pattern), right, summary, serve).answers(200, HTML)
}

fn wanted_format(call: &HttpCall) -> HttpResult<String> {
    let usual = if call.header(ACCEPT) == Some(JSON) { "json" } else { "html" };
    Ok(call.query("format")?.unwrap_or_else(|| usual.to_owned()))
}

/// Whether the page is requested as a CSV file. Such a file has no way to say that it is incomplete.
pub(super) fn is_export(call: &HttpCall) -> bool {
    call.queries("format").next().is_some_and(|format| format == "csv")
}

fn as_data(
    call: &HttpCall,
    format: &str,
    json: serde_json::Result<String>,
) -> HttpResult<HttpResponse> {
    let json = json.map_err(|error| HttpError::new(500, error.to_string()))?;
    match format {
        "json" => Ok(answer::whole(JSON, json)),
        "csv" => {
            let table: Option<String> = call.query("table")?;
            let field = table.as_deref().unwrap_or("table");
            let blank_row = (call.pattern == "/console/groups")
                .then(ottla_console::pages::groups::GroupLine::blank_json);
            if let Some(gap) = export::gap_of_page(&json) {
                return Err(HttpError::new(503, format!("the file would not be whole: {gap}")));
            }
            let text = export::of_page(&json, field, blank_row.as_deref());
            let text = text.ok_or_else(|| HttpError::new(404, "this page has no such table"))?;
            let name = table.as_deref().or(call.pattern.rsplit('/').next()).unwrap_or_default();
            Ok(as_file(&format!("{name}.csv"), answer::whole(CSV, text)))
        }
        _ => Err(HttpError::new(400, "the format is html, json or csv")),
    }
}

/// Lets the browser save a response.
pub(super) fn as_file(name: &str, mut response: HttpResponse) -> HttpResponse {
    let disposition =
        HeaderValue::from_str(&format!("attachment; filename=\"{}\"", link::escaped(name)));
    response.headers_mut().extend(disposition.map(|value| (CONTENT_DISPOSITION, value)));
    response
}

fn document(call: &HttpCall, page: &impl ConsolePage) -> HttpResult<String> {
    Ok(place_of(&call.head).make_relative(visit(call)?.document(page).map_err(render_error)?))
}

/// The base for a page's relative links. A script may insert the HTML into another page, so it resolves the links itself.
pub(crate) fn place_of(head: &Parts) -> RootPath {
    match sites::is_from_script(&head.headers) {
        true => RootPath::default(),
        false => RootPath::of(head.uri.path()),
    }
}

fn visit(call: &HttpCall) -> HttpResult<PageContext> {
    let config = call.node()?.gateway.config();
    Ok(PageContext {
        node_id: Some(config.node_id),
        user: call.login.as_ref().map(|login| login.caller.name().to_owned()),
        is_read_only: config.ottla.console_read_only,
        groups: call.caller.groups().map(str::to_owned).collect(),
        ..session_context(&call.head)
    })
}

/// The frame of a page as far as the request alone tells it.
pub(crate) fn session_context(head: &Parts) -> PageContext {
    let session = head.extensions.get::<SignOnSession>();
    PageContext {
        version: NodeBuild::own().to_string(),
        user: session.map(|session| session.user.clone()),
        groups: session.map(|session| session.groups.names.clone()).unwrap_or_default(),
        has_session: session.is_some(),
        warning: session
            .and_then(|session| session.groups.are_omitted.then_some(ClaimedGroups::OMITTED)),
        ..PageContext::default()
    }
}

/// Creates the route for a change. With `?preview=true` the change is only planned.
pub(super) fn action<F>(
    pattern: &'static str,
    right: RouteRight,
    summary: &'static str,
    handler: impl Fn(Arc<HttpCall>, ActionForm) -> F + Send + Sync + 'static,
) -> HttpRoute
where
    F: Future<Output = HttpResult<ConsoleChange>> + Send + 'static,
{
    let serve = move |call: HttpCall| {
        let call = Arc::new(call);
        let planning = form_of(&call)
            .map(|form| (form.text("confirm").to_owned(), handler(Arc::clone(&call), form)));
        async move {
            let (typed, planning) = planning?;
            preview_or_apply(&call, planning.await?, &typed).await
        }
    };
    HttpRoute::new((Method::POST, pattern), right, summary, serve)
}

/// Parses the JSON body of a form.
pub(super) fn form_of(call: &HttpCall) -> HttpResult<ActionForm> {
    check_form_headers(call)?;
    call.json()
}

/// Rejects requests from other sites (CSRF). An HTML form of another site cannot send the content type `application/json`.
pub(super) fn check_form_headers(call: &HttpCall) -> HttpResult<()> {
    if !matches!(call.header("sec-fetch-site"), None | Some("same-origin")) {
        return Err(HttpError::new(403, "only the console's own pages may send its forms"));
    }
    if !call.header(CONTENT_TYPE).is_some_and(|media_type| media_type.starts_with(JSON)) {
        return Err(HttpError::new(415, "send the form as application/json"));
    }
    Ok(())
}

async fn preview_or_apply(
    call: &HttpCall,
    change: ConsoleChange,
    typed: &str,
) -> HttpResult<HttpResponse> {
    if call.query("preview")? == Some(true) {
        return answer::json(JSON, &change.show());
    }
    if is_read_only(call) {
        return Err(HttpError::new(403, "this console is read-only (ottla.console.read.only)"));
    }
    let made = change.make(typed).await;
    stats::invalidate(call.node()?);
    answer::json(JSON, &made?)
}

pub(super) fn is_read_only(call: &HttpCall) -> bool {
    call.started.as_ref().is_none_or(|node| node.gateway.config().ottla.console_read_only)
}

/// Whether a page shows the button for a change.
pub(super) fn may_change(
    call: &HttpCall,
    operation: AclOperation,
    kind: AclResourceType,
    name: &str,
) -> bool {
    !is_read_only(call) && call.may(operation, kind, name)
}

/// `default_sort` is the key of a column, with a leading `-` for a descending order.
pub(super) fn table_query(call: &HttpCall, default_sort: &str) -> TableQuery {
    TableQuery::new(call.head.uri.path(), query_pairs(call), default_sort)
}

pub(super) fn query_pairs(call: &HttpCall) -> Vec<(String, String)> {
    let decoded =
        |text: &str| percent_decode_str(&text.replace('+', " ")).decode_utf8_lossy().into_owned();
    let pairs = call
        .head
        .uri
        .query()
        .unwrap_or_default()
        .split('&')
        .filter_map(|pair| pair.split_once('='));
    pairs.map(|(name, value)| (decoded(name), decoded(value))).collect()
}

pub(super) fn assets() -> HttpRoute {
    let route = (Method::GET, "/console/assets/{version}/{name}");
    HttpRoute::new(route, RouteRight::Open, "A style or a script", async |call: HttpCall| {
        let found = assets::find(call.parameter("name"));
        let (media_type, text) = found.ok_or_else(|| HttpError::new(404, "no such file"))?;
        let mut response = answer::whole(media_type, text);
        // During an upgrade, the page may have come from a node of another release.
        if call.parameter("version") == assets::version() {
            response
                .headers_mut()
                .insert(CACHE_CONTROL, HeaderValue::from_static("max-age=31536000, immutable"));
        }
        Ok(response)
    })
}
