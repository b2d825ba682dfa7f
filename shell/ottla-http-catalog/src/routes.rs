//! The routes. All tables are in one namespace, and have the names of their topics.

use std::sync::Arc;
use std::time::Duration;

use hyper::Method;
use hyper::header::AUTHORIZATION;
use ottla_env::Env;
use ottla_env::os::OsEnv;
use ottla_env::store::{Store, StoreError};
use ottla_http::answer::{self, HttpResponse, JSON};
use ottla_http::call::HttpCall;
use ottla_http::route::{HttpRoute, RouteRight};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq as _;
use tokio::sync::Semaphore;

use crate::error::{CatalogResult, ErrorKind};
use crate::tables::{CurrentVersion, StoredTables};

pub struct LakeCatalog {
    tables: StoredTables,
    token: Option<String>,
    /// Limits the requests that use the store, and so their memory.
    loading: Semaphore,
}

#[derive(Clone, Copy)]
enum CatalogOperation {
    GetConfig,
    ListNamespaces,
    LoadNamespace,
    ListTables,
    LoadTable,
    /// Any other request.
    Unknown,
}

impl LakeCatalog {
    /// Without a token, everybody who reaches the server may read.
    pub fn new(env: OsEnv, store: Arc<dyn Store>, token: Option<String>) -> LakeCatalog {
        let tables = StoredTables::new(env, store);
        LakeCatalog { tables, token, loading: Semaphore::new(LOADS_AT_ONCE) }
    }

    /// # Errors
    /// If the store cannot be listed, which at the start is probably a wrong address or key.
    pub async fn is_store_empty(&self) -> Result<bool, StoreError> {
        let url = self.tables.store.url();
        let listed = self.tables.folders().await.map(|folders| folders.is_empty());
        listed.map_err(|error| StoreError::new(error.fault, format!("cannot list {url}: {error}")))
    }

    /// The routes check the token themselves, and answer all errors in Iceberg's form.
    pub fn into_routes(self) -> Vec<HttpRoute> {
        let catalog = Arc::new(self);
        let served = OPERATIONS.map(|(pattern, operation)| (Method::GET, pattern, operation));
        let others = [Method::GET, Method::POST, Method::DELETE].into_iter().flat_map(|method| {
            ANY_PATHS.map(|pattern| (method.clone(), pattern, CatalogOperation::Unknown))
        });
        let route = |(method, pattern, operation): (Method, &'static str, CatalogOperation)| {
            let catalog = Arc::clone(&catalog);
            HttpRoute::new(
                (method, pattern),
                RouteRight::Open,
                "The Iceberg catalog",
                move |call| {
                    let catalog = Arc::clone(&catalog);
                    async move { Ok(catalog.answer(operation, &call).await) }
                },
            )
        };
        served.into_iter().chain(others).map(route).collect()
    }

    async fn answer(&self, operation: CatalogOperation, call: &HttpCall) -> HttpResponse {
        match self.try_answer(operation, call).await {
            Ok(_) if call.head.method == Method::HEAD => answer::empty(),
            Ok(response) => response,
            Err(error) => {
                if matches!(error.kind, ErrorKind::ServerError | ErrorKind::Unavailable) {
                    self.tables
                        .warn(format!("a request to the catalog has failed: {}", error.message));
                }
                error.into_response()
            }
        }
    }

    async fn try_answer(&self, operation: CatalogOperation, call: &HttpCall) -> CatalogResult {
        self.check_token(call)?;
        let namespace = call.parameter("namespace");
        match operation {
            CatalogOperation::GetConfig => {
                Ok(whole(&json!({"defaults": {}, "overrides": {}, "endpoints": ENDPOINTS})))
            }
            CatalogOperation::ListNamespaces => {
                match call.queries("parent").find(|parent| !parent.is_empty()) {
                    Some(parent) => check_namespace(&parent).map(|()| whole(&json!({"namespaces": []}))),
                    None => Ok(whole(&json!({"namespaces": [[NAMESPACE]]}))),
                }
            }
            CatalogOperation::LoadNamespace => {
                check_namespace(namespace)?;
                Ok(whole(&json!({"namespace": [NAMESPACE], "properties": {}})))
            }
            CatalogOperation::ListTables => {
                check_namespace(namespace)?;
                let names = self.in_turn(self.tables.names()).await?;
                let identifiers = names.iter().map(|name| json!({"namespace": [NAMESPACE], "name": name}));
                Ok(whole(&json!({"identifiers": Vec::from_iter(identifiers)})))
            }
            CatalogOperation::LoadTable => {
                // For `orders.snapshots`, Java's client first asks for a table in the namespace of `orders`. It goes on only after this error.
                check_namespace(namespace).map_err(|error| ErrorKind::NoSuchTable.with(error.message))?;
                let CurrentVersion { url, metadata } =
                    self.in_turn(self.tables.current_version(call.parameter("table"))).await?;
                let head = format!("{{\"metadata-location\":{},\"config\":{{}},\"metadata\":", json!(url));
                Ok(answer::whole(JSON, [head.as_bytes(), &metadata, b"}"].concat()))
            }
            CatalogOperation::Unknown if [Method::GET, Method::HEAD].contains(&call.head.method) => {
                Err(ErrorKind::NoSuchRoute.with("this Iceberg catalog has no such route; /v1/config lists them, and a client's URI has no path"))
            }
            CatalogOperation::Unknown => Err(ErrorKind::Unsupported.with(
                "this catalog is read-only, because only `ottla lake` may change its tables; it takes a bearer token, and issues none",
            )),
        }
    }

    fn check_token(&self, call: &HttpCall) -> CatalogResult<()> {
        let Some(token) = &self.token else { return Ok(()) };
        let (scheme, sent) =
            call.header(AUTHORIZATION).and_then(|text| text.split_once(' ')).unwrap_or_default();
        let is_same = Sha256::digest(sent.trim())[..].ct_eq(&Sha256::digest(token)[..]);
        if scheme.eq_ignore_ascii_case("bearer") && bool::from(is_same) {
            return Ok(());
        }
        Err(ErrorKind::NotAuthorized
            .with("send the catalog's token as `Authorization: Bearer TOKEN`"))
    }

    async fn in_turn<T>(&self, work: impl Future<Output = CatalogResult<T>>) -> CatalogResult<T> {
        let permit = self.tables.env.timeout(TURN_WAIT_MAX, self.loading.acquire()).await;
        let _permit =
            permit.map_err(|_| ErrorKind::Unavailable.with("the catalog or its store is busy"))?;
        work.await
    }
}

fn check_namespace(name: &str) -> CatalogResult<()> {
    if name == NAMESPACE {
        return Ok(());
    }
    Err(ErrorKind::NoSuchNamespace
        .with(format!("there is no namespace {name:?}; all tables are in {NAMESPACE}")))
}

fn whole(body: &Value) -> HttpResponse {
    answer::whole(JSON, body.to_string())
}

const NAMESPACE: &str = "kafka";
const OPERATIONS: [(&str, CatalogOperation); 5] = [
    ("/v1/config", CatalogOperation::GetConfig),
    ("/v1/namespaces", CatalogOperation::ListNamespaces),
    ("/v1/namespaces/{namespace}", CatalogOperation::LoadNamespace),
    ("/v1/namespaces/{namespace}/tables", CatalogOperation::ListTables),
    ("/v1/namespaces/{namespace}/tables/{table}", CatalogOperation::LoadTable),
];
/// Clients refuse by themselves what is not listed here.
const ENDPOINTS: [&str; 6] = [
    "GET /v1/{prefix}/namespaces",
    "GET /v1/{prefix}/namespaces/{namespace}",
    "HEAD /v1/{prefix}/namespaces/{namespace}",
    "GET /v1/{prefix}/namespaces/{namespace}/tables",
    "GET /v1/{prefix}/namespaces/{namespace}/tables/{table}",
    "HEAD /v1/{prefix}/namespaces/{namespace}/tables/{table}",
];
/// The longest path of the specification has seven segments.
const ANY_PATHS: [&str; 8] = [
    "/",
    "/{a}",
    "/{a}/{b}",
    "/{a}/{b}/{c}",
    "/{a}/{b}/{c}/{d}",
    "/{a}/{b}/{c}/{d}/{e}",
    "/{a}/{b}/{c}/{d}/{e}/{f}",
    "/{a}/{b}/{c}/{d}/{e}/{f}/{g}",
];
const LOADS_AT_ONCE: usize = 8;
const TURN_WAIT_MAX: Duration = Duration::from_secs(10);
