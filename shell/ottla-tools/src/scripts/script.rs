//! Runs a script: parses its command line, does the work, and returns the exit code.

use std::cell::OnceCell;
use std::ffi::OsString;
use std::io::ErrorKind;
use std::pin::Pin;

use ottla_env::os::{self, OsEnv};

use crate::scripts::call::{ReadSecurity, ScriptCall, note, say};
use crate::scripts::error::{ScriptError, ScriptOutcome, fail, usage};
use crate::scripts::flags::{FlagSyntax, ScriptFlags};
use crate::scripts::properties::ScriptProperties;

/// A script that is a client of a cluster.
pub struct ClientScript {
    pub(crate) name: &'static str,
    pub(crate) about: &'static str,
    /// Parts of the help text, which also declares the flags.
    pub(crate) help: &'static [&'static str],
    pub(crate) syntax: FlagSyntax,
    pub(crate) main: fn(&mut ScriptCall) -> RunningScript<'_>,
}

type RunningScript<'a> = Pin<Box<dyn Future<Output = ScriptOutcome> + 'a>>;

impl ClientScript {
    /// The name without `.sh`.
    pub fn name(&self) -> &'static str {
        self.name
    }

    /// Runs the script with the arguments after its name, and returns the exit code.
    pub fn run(&self, arguments: &[OsString], security: ReadSecurity) -> u8 {
        const WORKERS: usize = 2;
        let ended = os::run(Some(WORKERS), |env| self.call(env, arguments, security));
        match ended.unwrap_or_else(|error| fail(format!("cannot start: {error}"))) {
            Ok(()) => return 0,
            Err(ScriptError::Exit(code)) => return code,
            Err(ScriptError::Usage(text)) => {
                note(&format!("{text}\n`{} --help` lists the options.", self.name))
            }
            Err(error) => note(&format!("error: {error}")),
        }
        1
    }

    async fn call(
        &self,
        env: OsEnv,
        arguments: &[OsString],
        security: ReadSecurity,
    ) -> ScriptOutcome {
        let Some(line) = arguments.iter().map(|word| word.to_str().map(str::to_owned)).collect()
        else {
            return usage("An argument is not valid UTF-8");
        };
        let help = [&[GENERAL], self.help].concat();
        let flags = ScriptFlags::parse(&help, self.syntax, line)?;
        let mut properties = ScriptProperties::of(&flags, "command-config", "command-property")?;
        crate::outside::resolve_client(&mut properties.0)?;
        // Scripts often get the properties file of an application or a node. Keys that are meant for those are not mistakes.
        for key in properties.0.keys().filter(|key| ottla_config::keys::find_broker(key).is_none())
        {
            crate::outside::check_client_key("--command-config", key, false);
        }
        for key in ["partitioner.class", "interceptor.classes"] {
            if properties.text(key).is_some() {
                note(&format!("warning: {key} has no effect: Ottla cannot load Java classes"));
            }
        }
        let mut call = ScriptCall {
            env,
            flags,
            properties,
            security,
            output_error: OnceCell::new(),
            has_failed: Default::default(),
        };
        if call.flags.has("help") {
            let text = format!("{}: {}\n{}", self.name, self.about, help.concat());
            if self.syntax == FlagSyntax::Jopt {
                note(&text)
            } else {
                call.line(&text)
            }
            return Err(ScriptError::Exit(match self.syntax {
                FlagSyntax::Jopt => 1,
                FlagSyntax::Argparse { help_code, .. } => help_code,
                FlagSyntax::Getopt => 0,
            }));
        }
        if call.flags.has("version") {
            say!(call, "{KAFKA_VERSION}");
            return Ok(());
        }
        (self.main)(&mut call).await?;
        match call.output_error.get().filter(|error| error.kind() != ErrorKind::BrokenPipe) {
            Some(error) => fail(format!("cannot write to standard output: {error}")),
            None if call.has_failed.get() => Err(ScriptError::Exit(1)),
            None => Ok(()),
        }
    }
}

/// The version that the tools report. It is Kafka's and not Ottla's, because users' shell scripts choose their flags by it.
const KAFKA_VERSION: &str = "4.4.0";

const GENERAL: &str = "
  --help, -h                      Print this text.
  --version                       Print the version of Kafka whose tools Ottla follows.";

pub(crate) const SERVER: &str = "
  --bootstrap-server HOST:PORT    Addresses of brokers, separated by commas.";

pub(crate) const CONTROLLER: &str = "
  --bootstrap-controller HOST:PORT  Addresses of controllers, in place of brokers.";

pub(crate) const CONFIG: &str = "
  --command-config FILE           Settings of the client, such as TLS and login.";

pub(crate) const ZOOKEEPER: &str = "
  --zookeeper HOST:PORT           Ignored: OTTLA_BOOTSTRAP or the broker of this machine is used.";

pub(crate) const BROKER_LIST: &str = "
  --broker-list HOST:PORT         Old name of --bootstrap-server.";
