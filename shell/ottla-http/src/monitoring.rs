//! The routes for metrics and health checks. They answer in plain text.

use std::io;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use hyper::header::{ACCEPT_LANGUAGE, CONTENT_ENCODING, HeaderValue, LOCATION};
use hyper::{Method, StatusCode};
use ottla_broker::{Dialects, PageOptions};
use ottla_env::Env;
use ottla_protocol::acl::{AclOperation, AclResourceType, CLUSTER_NAME};

use crate::answer::{self, HttpResponse, TEXT};
use crate::base_url::PrefixedPath;
use crate::call::HttpCall;
use crate::error::{HttpError, HttpResult};
use crate::peer::HttpPeer;
use crate::route::HttpRoute;
use crate::route::RouteRight::{Metrics, Open};
use crate::scrapes::{MirrorPage, PageKind};

pub(crate) const PATHS: &str = "\
/console/         the web console
/metrics          this node
/metrics/cluster  offsets and consumer lag of the whole cluster
/metrics/clients  metrics that clients push to this node
/healthz          succeeds unless this node has failed
/readyz           succeeds while this node serves clients
/openapi.json     all routes, with those for schemas and records";
const PAGE: &str = "text/plain; version=0.0.4; charset=utf-8";
const ONCE: &str = "once=true";
/// Time limit for a client to read a metrics page. A thread waits for it.
const PAGE_MAX: Duration = Duration::from_secs(60);

/// The routes of a node. With `has_console`, `/` redirects a browser to the console.
pub fn routes(has_console: bool) -> Vec<HttpRoute> {
    let pages = [
        ("/metrics", PageKind::Node, "Metrics of this node"),
        ("/metrics/cluster", PageKind::Cluster, "Offsets and consumer lag of the whole cluster"),
        ("/metrics/clients", PageKind::Clients, "Metrics that clients push to this node"),
    ];
    let pages = pages.map(|(path, kind, summary)| {
        HttpRoute::new((Method::GET, path), Metrics, summary, move |call| page(call, kind))
            .answers(200, PAGE)
            .query(&[
                ("names", "string", "both, strimzi or confluent"),
                ("partitions", "boolean", "false leaves out the series of single partitions"),
                ("once", "boolean", "true leaves the cluster's page empty on all nodes but one"),
            ])
    });
    let short = [
        HttpRoute::new((Method::GET, "/"), Open, "The most important paths", move |call| root(call, has_console)),
        HttpRoute::new(
            (Method::GET, "/healthz"),
            Open,
            "Succeeds unless this node has failed",
            alive,
        ),
        HttpRoute::new(
            (Method::GET, "/readyz"),
            Open,
            "Succeeds while this node serves clients",
            ready,
        )
        .query(&[(
            "synced",
            "boolean",
            "true also fails while the stop of another node would do harm, because this one is behind",
        )]),
    ];
    short.map(|route| route.answers(200, TEXT)).into_iter().chain(pages).collect()
}

/// The routes of `ottla mirror`. Its page is empty until `mirror` is set.
pub fn mirror_routes(mirror: &Arc<OnceLock<MirrorPage>>) -> Vec<HttpRoute> {
    let mirror = Arc::clone(mirror);
    let metrics = move |call: HttpCall| {
        let asked = options(call.head.uri.query().unwrap_or_default());
        let lines = asked.map(|asked| mirror.get().map(|page| page(!asked.without_partitions)));
        std::future::ready(lines.map(|lines| answer::whole(PAGE, lines.unwrap_or_default())))
    };
    vec![
        HttpRoute::new((Method::GET, "/metrics"), Metrics, "Metrics of this mirror", metrics)
            .answers(200, PAGE),
        HttpRoute::new((Method::GET, "/healthz"), Open, "Succeeds while it runs", alive)
            .answers(200, TEXT),
    ]
}

fn line(text: &str) -> HttpResult<HttpResponse> {
    Ok(answer::whole(TEXT, format!("{text}\n")))
}

async fn root(call: HttpCall, has_console: bool) -> HttpResult<HttpResponse> {
    // Clients of the schema registry test their connection here.
    let is_of_registry = |types: &str| types.contains("application/vnd.schemaregistry");
    if cfg!(feature = "schemas") && call.header("accept").is_some_and(is_of_registry) {
        return Ok(answer::whole("application/vnd.schemaregistry.v1+json", "{}"));
    }
    let is_broker = call.started.as_ref().is_some_and(|node| node.gateway.config().is_broker());
    let mut response = line(PATHS)?;
    // Redirect only a browser. Load balancers accept HTML too, but they send no `Accept-Language`.
    if has_console
        && is_broker
        && call.header(ACCEPT_LANGUAGE).is_some()
        && answer::is_html_wanted(&call.head.headers)
    {
        *response.status_mut() = StatusCode::FOUND;
        // The redirect is relative, because a proxy may have stripped a prefix. If the URL has no trailing slash, the target must
        // repeat its last segment.
        let arrived = call.head.extensions.get::<PrefixedPath>().map_or("", |path| &path.arrived);
        let location = match arrived.rsplit('/').next().unwrap_or_default() {
            "" => "console/".to_owned(),
            last => format!("./{last}/console/"),
        };
        response
            .headers_mut()
            .extend(HeaderValue::try_from(location).map(|value| (LOCATION, value)));
    }
    Ok(response)
}

async fn alive(call: HttpCall) -> HttpResult<HttpResponse> {
    if call.env.is_node_failed() {
        Err(HttpError::new(503, "the node has failed"))
    } else {
        line("alive")
    }
}

async fn ready(call: HttpCall) -> HttpResult<HttpResponse> {
    let monitor = &call.node()?.scrapes.monitor;
    monitor.check_ready().map_err(|reason| HttpError::new(503, reason))?;
    // Other parameters are ignored, because load balancers add their own.
    let mut parameters = call.head.uri.query().unwrap_or_default().split('&');
    // Only the first node of a machine gets the default HTTP port. It must not answer for a second one.
    if let Some(port) =
        parameters.clone().find_map(|one| one.strip_prefix("listener-port=")?.parse::<u16>().ok())
        && !call.node()?.gateway.config().listeners.iter().any(|listener| listener.port == port)
    {
        let text = format!(
            "another node answers here than the one on port {port}; give that one its own ottla.http.listen"
        );
        return Err(HttpError::new(503, text));
    }
    match parameters.find_map(|parameter| parameter.strip_prefix("synced=")) {
        Some("true") => monitor.check_synced().map_err(|reason| HttpError::new(503, reason))?,
        Some("false") | None => {}
        Some(_) => return Err(HttpError::new(400, "the parameter is synced=true|false")),
    }
    // A node with failed disks stays ready, because it still serves its other partitions, and the command that recovers the lost
    // ones.
    // This route needs no login, so with ACLs it names no topic or user.
    let has_acls = call.node()?.gateway.config().has_authorizer();
    let hidden = "the cluster differs from ottla.apply.file or KAFKA_CREATE_TOPICS; `ottla cluster health` says how";
    let difference = monitor
        .apply_status()
        .summary()
        .map(|text| if has_acls { hidden.to_owned() } else { text });
    line(
        &monitor
            .lost_disks()
            .or(difference)
            .map_or("ready".to_owned(), |problem| format!("ready, but {problem}")),
    )
}

async fn page(call: HttpCall, kind: PageKind) -> HttpResult<HttpResponse> {
    let scrapes = &call.node()?.scrapes;
    let gzip = call.accepts_gzip();
    let query = call.head.uri.query().unwrap_or_default();
    let options = PageOptions { withholds_names: !may_see_names(&call)?, ..options(query)? };
    let is_wanted_once = query.split('&').any(|one| one.eq_ignore_ascii_case(ONCE));
    if kind == PageKind::Cluster && is_wanted_once && !scrapes.monitor.speaks_for_cluster() {
        return Ok(answer::whole(PAGE, ""));
    }
    if kind == PageKind::Cluster && !scrapes.monitor.is_broker() {
        return Err(HttpError::new(404, "this node is only a controller; ask a broker"));
    }
    let ordered = scrapes.order(kind, options, gzip);
    let mut pieces =
        ordered.ok_or_else(|| HttpError::new(503, "too many scrapes at once; try again"))?;
    call.peer.set_page(Some(call.env.now() + PAGE_MAX));
    let in_progress = PageInProgress(Arc::clone(&call.peer));
    let mut response = answer::stream(PAGE, async move |sender| {
        let _in_progress = in_progress;
        loop {
            match pieces.recv().await {
                Some(piece) if piece.is_empty() => return Ok(()),
                Some(piece) => sender.send(piece).await,
                None => return Err(io::Error::other("the node stops")),
            }
        }
    });
    if gzip {
        response.headers_mut().insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    }
    Ok(response)
}

/// DESCRIBE on the cluster is enough, because it also lets a client list all groups, and all logs.
fn may_see_names(call: &HttpCall) -> HttpResult<bool> {
    let gateway = &call.node()?.gateway;
    let config = gateway.config();
    let is_admitted = call.login.is_some() || config.ottla.http_anonymous;
    let cluster = (AclResourceType::Cluster, CLUSTER_NAME);
    Ok(!config.has_authorizer()
        || is_admitted && gateway.may(&call.caller, AclOperation::Describe, cluster))
}

struct PageInProgress(Arc<HttpPeer>);

impl Drop for PageInProgress {
    fn drop(&mut self) {
        self.0.set_page(None);
    }
}

fn options(query: &str) -> HttpResult<PageOptions> {
    const USAGE: &str = "the parameters are names=both|strimzi|confluent, partitions=true|false and once=true|false";
    let mut options = PageOptions::default();
    for parameter in query.to_ascii_lowercase().split('&') {
        match parameter {
            "" | "names=both" | "partitions=true" | "once=false" | ONCE => {}
            "names=strimzi" => options.dialects = Dialects::Strimzi,
            "names=confluent" => options.dialects = Dialects::Confluent,
            "partitions=false" => options.without_partitions = true,
            _ => return Err(HttpError::new(400, USAGE)),
        }
    }
    Ok(options)
}
