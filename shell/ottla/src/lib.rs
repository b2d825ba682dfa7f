//! The `ottla` binary: broker, controller and command-line tool in one program.
//!
//! Its code is a library only because Cargo compiles a library while its dependencies are still being optimized (ADR 31).

use std::ops::ControlFlow;
use std::process::ExitCode;

use ottla_client::NodeBuild;
use ottla_tools::exit::{self, Exit};
use ottla_tools::{commands, output};

mod cli;
mod drop_in;
mod exposure;
mod features;
mod join;
mod kafka_flags;
mod loading;
mod logging;
mod manuals;
mod readiness;
#[cfg(feature = "schemas")]
mod mirror;
#[cfg_attr(not(feature = "schemas"), path = "node_mirror/absent.rs")]
mod node_mirror;
#[cfg(feature = "backup")]
mod backup;
#[cfg_attr(not(feature = "backup"), path = "node_backup/absent.rs")]
mod node_backup;
#[cfg(feature = "lake")]
mod lake;
#[cfg_attr(not(feature = "tools"), path = "node_apply/absent.rs")]
mod node_apply;

mod config_command;
mod health;
mod server;
mod storage;

#[cfg(all(test, feature = "schemas", feature = "backup"))]
mod tests;

use cli::{Cli, Command};
use drop_in::server_scripts;

/// Runs the program with the arguments of this process.
pub fn main() -> ExitCode {
    // Must come before the first allocation, which could otherwise use a huge page.
    ottla_env::os::use_small_pages();
    ottla_env::os::end_process_on_panic(Exit::Panicked as i32, logging::report);
    NodeBuild::name_own_commit(env!("OWN_COMMIT"));
    if let Some(exit) = server_scripts::run().or_else(drop_in::run_schema_registry) {
        return exit::code(exit);
    }
    manuals::complete();
    let cli = match commands::scripts::dispatch(std::env::args_os().collect()) {
        ControlFlow::Break(exit) => return exit,
        ControlFlow::Continue(line) => {
            kafka_flags::parse(line).unwrap_or_else(|error| features::refuse_line(&error))
        }
    };
    exit::code(run(cli))
}

fn run(cli: Cli) -> Exit {
    match cli.command {
        None => server::run(&cli.server),
        Some(Command::Server(flags)) => server::run(&flags),
        #[cfg(feature = "tools")]
        Some(Command::Topic(command)) => commands::topic::run(command),
        #[cfg(feature = "tools")]
        Some(Command::Apply(flags)) => commands::apply::run(&flags),
        #[cfg(feature = "tools")]
        Some(Command::Produce(flags)) => commands::produce::run(flags),
        #[cfg(feature = "tools")]
        Some(Command::Consume(flags)) => commands::consume::run(flags),
        #[cfg(feature = "schemas")]
        Some(Command::Mirror(flags)) => mirror::run(&flags),
        #[cfg(feature = "backup")]
        Some(Command::Backup(command)) => backup::run(&command),
        #[cfg(feature = "lake")]
        Some(Command::Lake(flags)) => lake::run(&flags),
        #[cfg(feature = "tools")]
        Some(Command::Group(command)) => commands::group::run(command),
        #[cfg(feature = "tools")]
        Some(Command::Queue(command)) => commands::queue::run(&command),
        #[cfg(feature = "tools")]
        Some(Command::Schema(command)) => commands::schema::run(&command),
        #[cfg(feature = "tools")]
        Some(Command::Txn(command)) => commands::txn::run(command),
        #[cfg(feature = "tools")]
        Some(Command::Acl(command)) => commands::acl::run(command),
        #[cfg(feature = "tools")]
        Some(Command::Quota(command)) => commands::quota::run(command),
        #[cfg(feature = "tools")]
        Some(Command::User(command)) => commands::user::run(command),
        #[cfg(feature = "tools")]
        Some(Command::Token(command)) => commands::token::run(command),
        #[cfg(feature = "tools")]
        Some(Command::Cluster(command)) => commands::cluster::run(command),
        #[cfg(feature = "tools")]
        Some(Command::Top(flags)) => commands::top::run(&flags),
        #[cfg(feature = "tools")]
        Some(Command::Perf(command)) => commands::perf::run(command),
        #[cfg(feature = "tools")]
        Some(Command::Scripts(command)) => commands::scripts::run(&command),
        #[cfg(feature = "tools")]
        Some(Command::Cert(command)) => commands::cert::run(command),
        #[cfg(feature = "tools")]
        Some(Command::Profile(command)) => commands::profile::run(&command),
        #[cfg(feature = "tools")]
        Some(Command::Login(flags)) => commands::sign_on::log_in(&flags),
        #[cfg(feature = "tools")]
        Some(Command::Logout(flags)) => commands::sign_on::log_out(&flags),
        Some(Command::Health(flags)) => health::run(&flags),
        Some(Command::Config(command)) => config_command::run(&command),
        Some(Command::Completion { shell }) => manuals::completion(&shell),
        Some(Command::Man { dir }) => manuals::man(&dir),
        Some(Command::Storage { words }) => storage::run(&words),
        Some(Command::Version) => {
            output::print(&format!("ottla {}\n", NodeBuild::own()));
            Exit::Done
        }
    }
}
