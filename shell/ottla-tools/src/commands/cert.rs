//! `ottla cert`: makes certificates for development, and finds the faults of a certificate.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, Subcommand};
use ottla_env::os::OsDisk;
use ottla_env::{Disk as _, Env as _};
use ottla_tls::{DevelopmentCa, STORE_BYTES_MAX, StoreFile, inspect};

use super::{ClusterFlags, CommandResult, Failure};
use crate::exit::Exit;
use crate::output;

const DAY: Duration = Duration::from_secs(86_400);

/// `ottla cert ...`
#[derive(Debug, Subcommand)]
pub enum CertCommand {
    /// Make a CA, a certificate for nodes, one for a client, and the settings that use them.
    Dev(DevCertificates),
    /// Show a certificate's principal and its problems. Exits with 1 if there are any.
    Check(CertificateCheck),
}

#[derive(Debug, Args)]
pub struct DevCertificates {
    /// Directory for the files. No file is overwritten.
    #[arg(value_name = "DIR", default_value = "ottla-tls")]
    folder: PathBuf,
    /// Names and addresses of the nodes, besides localhost.
    #[arg(long = "host", value_name = "HOST", value_delimiter = ',')]
    hosts: Vec<String>,
    /// The client's principal is User:CN=NAME.
    #[arg(long, value_name = "NAME", default_value = "client")]
    user: String,
    /// Lifetime of the certificates.
    #[arg(long, default_value_t = 365, value_parser = clap::value_parser!(u32).range(1..=36_500))]
    days: u32,
}

#[derive(Debug, Args)]
pub struct CertificateCheck {
    /// A certificate or a keystore: PEM, DER, PKCS12, JKS or JCEKS.
    file: PathBuf,
    /// The truststore that has to accept it.
    #[arg(long, value_name = "FILE")]
    ca: Option<PathBuf>,
    /// Check it as the certificate of a node with these names. Otherwise it is checked as a client's.
    #[arg(long = "host", value_name = "HOST", value_delimiter = ',')]
    hosts: Vec<String>,
    /// Password of the keystore and its key.
    #[arg(long, env = "OTTLA_SSL_KEYSTORE_PASSWORD", hide_env_values = true)]
    password: Option<String>,
    /// Password of the truststore.
    #[arg(long, env = "OTTLA_SSL_TRUSTSTORE_PASSWORD", hide_env_values = true)]
    ca_password: Option<String>,
}

pub fn run(command: CertCommand) -> Exit {
    ClusterFlags::run_unconnected(|env| async move {
        let now = Duration::from_millis(env.wall_ms().try_into().unwrap_or(0));
        match command {
            CertCommand::Dev(flags) => dev(flags, now),
            CertCommand::Check(flags) => check(flags, now),
        }
    })
}

fn dev(mut flags: DevCertificates, now: Duration) -> CommandResult {
    let folder = std::path::absolute(&flags.folder)?;
    let listen = if flags.hosts.is_empty() { "localhost" } else { "" };
    flags.hosts.extend(["localhost", "127.0.0.1", "::1"].map(str::to_owned));
    // The certificates are valid from yesterday on, so that machines whose clock is behind accept them.
    let ca = DevelopmentCa::new(now.saturating_sub(DAY)..now + DAY * flags.days)
        .map_err(Failure::Other)?;
    let server = format!(
        "listeners=SSL://{listen}:9092\nsecurity.inter.broker.protocol=SSL\nssl.client.auth=required\n{}",
        stores(&folder, "server.pem")
    );
    let files = [
        ("ca.pem", ca.certificate()),
        ("server.pem", ca.issue("node", &flags.hosts).map_err(Failure::Input)?),
        ("client.pem", ca.issue(&flags.user, &[]).map_err(Failure::Input)?),
        ("server.properties", server),
        ("client.properties", format!("security.protocol=SSL\n{}", stores(&folder, "client.pem"))),
    ];
    let failed = |error| Failure::Other(format!("cannot write to {}: {error}", folder.display()));
    OsDisk.create_dir_all(&folder).map_err(failed)?;
    for (name, _) in &files {
        let path = folder.join(name);
        if OsDisk.try_exists(&path).map_err(failed)? {
            return Err(Failure::Input(format!(
                "{} exists; name another directory",
                path.display()
            )));
        }
    }
    for (name, text) in &files {
        OsDisk.create_private_file(&folder.join(name), text.as_bytes()).map_err(failed)?;
    }
    output::print(&usage(&flags.folder));
    Ok(Exit::Done)
}

/// Returns the lines of a properties file that point to a keystore and to the CA certificate.
fn stores(folder: &Path, keystore: &str) -> String {
    // Java reads a properties file as ISO-8859-1 and treats a backslash as an escape, so escape all but printable ASCII.
    let escape = |unit: u16| match u8::try_from(unit) {
        Ok(byte @ b' '..=b'~') if byte != b'\\' => char::from(byte).to_string(),
        _ => format!("\\u{unit:04x}"),
    };
    let folder: String = folder.to_string_lossy().encode_utf16().map(escape).collect();
    format!(
        "ssl.keystore.type=PEM\nssl.keystore.location={folder}/{keystore}\n\
         ssl.truststore.type=PEM\nssl.truststore.location={folder}/ca.pem\n"
    )
}

fn usage(folder: &Path) -> String {
    let [ca, own, server, client] =
        ["ca.pem", "client.pem", "server.properties", "client.properties"]
            .map(|name| folder.join(name).display().to_string());
    format!(
        "The certificates are in {}. The CA's key was not kept.

node        ottla server --config {server}
ottla       ottla topic list --command-config {client}
Java        the settings in {client}
librdkafka  security.protocol=SSL ssl.ca.location={ca}
            ssl.certificate.location={own} ssl.key.location={own}
kafkajs     const own = fs.readFileSync({own:?})
            ssl: {{ ca: [fs.readFileSync({ca:?})], cert: own, key: own }}
franz-go    own, _ := tls.LoadX509KeyPair({own:?}, {own:?})
            ca, _ := os.ReadFile({ca:?}); roots := x509.NewCertPool(); roots.AppendCertsFromPEM(ca)
            kgo.DialTLSConfig(&tls.Config{{RootCAs: roots, Certificates: []tls.Certificate{{own}}}})
",
        folder.display()
    )
}

fn check(flags: CertificateCheck, now: Duration) -> CommandResult {
    let file = read(&flags.file, flags.password)?;
    let ca = flags.ca.map(|path| read(&path, flags.ca_password)).transpose()?;
    let report = inspect(&file, ca.as_ref(), &flags.hosts, now).map_err(Failure::Other)?;
    let hosts = if report.hosts.is_empty() { "none".to_owned() } else { report.hosts.join(", ") };
    let key = if report.has_key { "fits the certificate" } else { "not in this file" };
    output::print(&format!(
        "principal  User:{}\nissuer     {}\nhosts      {hosts}\nexpires    {}\nkey        {key}\n",
        report.subject, report.issuer, report.expires
    ));
    for problem in &report.problems {
        output::print(&format!("problem    {problem}\n"));
    }
    if ca.is_none() {
        output::eprint_line("note: signatures and purpose are checked only with --ca FILE");
    }
    Ok(if report.problems.is_empty() { Exit::Done } else { Exit::Failed })
}

fn read(path: &Path, password: Option<String>) -> CommandResult<StoreFile> {
    let name = path.display().to_string();
    let bytes = OsDisk.read_file(path, STORE_BYTES_MAX);
    let bytes = bytes.map_err(|error| Failure::Input(format!("cannot read {name}: {error}")))?;
    Ok(StoreFile { name, bytes, password })
}
