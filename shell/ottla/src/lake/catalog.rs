//! `ottla lake --catalog`: checks the address, the token and the certificate, and starts the server.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::Args;
use ottla_admin::schema_file::read_text;
use ottla_config::{BrokerConfig, Layers, Setting, listen_address};
use ottla_env::Env;
use ottla_env::os::OsEnv;
use ottla_env::store::Store;
use ottla_http::{HttpServer, RouteTable};
use ottla_http_catalog::LakeCatalog;
use ottla_tools::exit::Exit;

use crate::mirror::HTTP_KEY;

#[derive(Debug, Args)]
pub(crate) struct CatalogFlags {
    /// Serve all tables below --to as a read-only Iceberg REST catalog, such as at localhost:8181. Without a topic, only serve.
    #[arg(long, value_name = "HOST:PORT", conflicts_with = "exit")]
    catalog: Option<String>,
    /// A file with the bearer token that the catalog's clients must send. Any address but loopback needs one.
    #[arg(long, value_name = "FILE", requires = "catalog")]
    catalog_token_file: Option<PathBuf>,
    /// Serve the catalog over TLS, with the key and its certificate chain in this PEM file.
    #[arg(long, value_name = "FILE", requires = "catalog")]
    catalog_tls: Option<PathBuf>,
}

/// Serves until the server is dropped.
pub(super) async fn serve(
    env: &OsEnv,
    flags: &CatalogFlags,
    store: &Arc<dyn Store>,
    has_writer: bool,
) -> Result<Option<HttpServer>, (Exit, String)> {
    let Some(address) = &flags.catalog else { return Ok(None) };
    let usage = |reason| (Exit::Usage, reason);
    let (host, port) = listen_address(address)
        .ok_or_else(|| usage(format!("--catalog takes HOST:PORT, not {address:?}")))?;
    let token = flags.catalog_token_file.as_deref().map(read_token).transpose().map_err(usage)?;
    let resolved = env.resolve(&host, port).await;
    let resolved = resolved.map_err(|error| usage(format!("--catalog {address}: {error}")))?;
    if !resolved.iter().all(|one| one.ip().to_canonical().is_loopback()) {
        if token.is_none() {
            return Err(usage(format!(
                "other machines could read the catalog at {address}; add --catalog-token-file, or listen on localhost:{port}"
            )));
        }
        if flags.catalog_tls.is_none() {
            tracing::warn!(
                "the catalog's token travels in the clear; add --catalog-tls, or a proxy with TLS"
            );
        }
    }
    let config = http_config(address, flags).map_err(usage)?;
    let catalog = LakeCatalog::new(env.clone(), Arc::clone(store), token);
    let is_empty = catalog.is_store_empty().await;
    if is_empty.map_err(|error| (super::exit_of_store(&error), error.text))? && !has_writer {
        tracing::warn!("{} has no table yet; check --to", store.url());
    }
    let table = RouteTable {
        routes: catalog.into_routes(),
        title: Some("the Iceberg catalog"),
        ..RouteTable::default()
    };
    HttpServer::start_without_node(env, &config, Arc::new(table)).await.map_err(|fault| {
        let fault =
            fault.replace(&format!("{HTTP_KEY} has https://: "), "").replace(HTTP_KEY, "--catalog");
        (Exit::Failed, fault.replace(KEYSTORE_KEY, "--catalog-tls").replace(", or to off", ""))
    })
}

fn http_config(address: &str, flags: &CatalogFlags) -> Result<BrokerConfig, String> {
    let scheme = if flags.catalog_tls.is_some() { "https" } else { "http" };
    let mut settings = vec![Setting::flag(HTTP_KEY, format!("{scheme}://{}", address.trim()))];
    if let Some(path) = &flags.catalog_tls {
        settings.push(Setting::flag("ssl.keystore.type", "PEM"));
        settings.push(Setting::flag(KEYSTORE_KEY, path.to_string_lossy()));
    }
    // The check of the host's name keeps web pages away from a server that has no login.
    if flags.catalog_token_file.is_some() {
        settings.push(Setting::flag("ottla.http.allowed.hosts", "*"));
    }
    BrokerConfig::build(Layers::new(settings)).map_err(|errors| {
        let faults = Vec::from_iter(errors.iter().map(ToString::to_string));
        format!("--catalog: {}", faults.join("; "))
    })
}

fn read_token(path: &Path) -> Result<String, String> {
    let text = read_text(path).map_err(|failure| failure.text())?;
    let token = text.trim();
    if token.len() < TOKEN_BYTES_MIN || !token.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(format!(
            "{} must have one word of at least {TOKEN_BYTES_MIN} ASCII characters, as `openssl rand -hex 32` prints",
            path.display()
        ));
    }
    Ok(token.to_owned())
}

const KEYSTORE_KEY: &str = "ssl.keystore.location";
/// Nothing limits the rate of wrong tokens, so a short one could be guessed.
const TOKEN_BYTES_MIN: usize = 16;
