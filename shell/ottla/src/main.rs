//! The `ottla` binary: broker, controller and command-line tool in one program.

use std::ops::ControlFlow;
use std::process::ExitCode;

use clap::Parser;
use ottla_client::NodeBuild;
use ottla_tools::exit::Exit;
use ottla_tools::{commands, output};

mod cli;
mod drop_in;
mod exposure;
mod join;
mod loading;
mod logging;
mod manuals;
mod readiness;
mod mirror;
mod node_mirror;
mod backup;
mod node_backup;

mod config_command;
mod health;
mod server;
mod storage;

#[cfg(test)]
mod tests;

use cli::{Cli, Command};
use drop_in::server_scripts;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    // Must come before the first allocation, which could otherwise use a huge page.
    ottla_env::os::use_small_pages();
    ottla_env::os::end_process_on_panic(Exit::Panicked as i32, logging::report);
    NodeBuild::name_own_commit(env!("OWN_COMMIT"));
    if let Some(exit) = server_scripts::run().or_else(drop_in::schema_registry::run) {
        return exit.into();
    }
    manuals::complete();
    let cli = match commands::scripts::dispatch(std::env::args_os().collect()) {
        ControlFlow::Break(exit) => return exit,
        ControlFlow::Continue(line) => Cli::parse_from(line),
    };
    let exit = match cli.command {
        None => server::run(&cli.server),
        Some(Command::Server(flags)) => server::run(&flags),
        Some(Command::Topic(command)) => commands::topic::run(command),
        Some(Command::Produce(flags)) => commands::produce::run(flags),
        Some(Command::Consume(flags)) => commands::consume::run(flags),
        Some(Command::Mirror(flags)) => mirror::run(&flags),
        Some(Command::Backup(command)) => backup::run(&command),
        Some(Command::Group(command)) => commands::group::run(command),
        Some(Command::Queue(command)) => commands::queue::run(&command),
        Some(Command::Schema(command)) => commands::schema::run(&command),
        Some(Command::Txn(command)) => commands::txn::run(command),
        Some(Command::Acl(command)) => commands::acl::run(command),
        Some(Command::Quota(command)) => commands::quota::run(command),
        Some(Command::User(command)) => commands::user::run(command),
        Some(Command::Token(command)) => commands::token::run(command),
        Some(Command::Cluster(command)) => commands::cluster::run(command),
        Some(Command::Top(flags)) => commands::top::run(&flags),
        Some(Command::Perf(command)) => commands::perf::run(command),
        Some(Command::Scripts(command)) => commands::scripts::run(&command),
        Some(Command::Cert(command)) => commands::cert::run(command),
        Some(Command::Profile(command)) => commands::profile::run(&command),
        Some(Command::Health(flags)) => health::run(&flags),
        Some(Command::Config(command)) => config_command::run(&command),
        Some(Command::Completion { shell }) => manuals::completion(&shell),
        Some(Command::Man { dir }) => manuals::man(&dir),
        Some(Command::Storage { words }) => storage::run(&words),
        Some(Command::Version) => {
            output::print(&format!("ottla {}\n", NodeBuild::own()));
            Exit::Done
        }
    };
    exit.into()
}
