//! `ottla cluster`: run a cluster on this machine, show its state, move its leaders and replicas.

use clap::{Args, Subcommand};
use ottla_client::Admin;

use super::{ClusterFlags, CommandResult, Failure, Format, table};
use crate::exit::Exit;

mod facts;
mod accept_loss;
mod advise;
mod may_stop;
mod elect;
mod recommission;
mod health;
mod plan;
mod execute;
mod moves;
mod start;
mod status;
mod throttle;
mod why_slow;

/// `ottla cluster ...`
#[derive(Debug, Subcommand)]
pub enum ClusterCommand {
    /// Run a whole cluster on this machine until Ctrl-C.
    Start(start::StartFlags),
    /// Show the nodes, the metadata quorum and the state of the partitions.
    #[command(aliases = ["info", "describe"])]
    Status(StatusFlags),
    /// List problems, the worst first. Exits with 1 if there are any.
    Health(StatusFlags),
    /// List the parts that would not survive one failure, and open listeners, each with its fix.
    Advise(StatusFlags),
    /// Say whether all partitions take writes and the quorum holds while a node is stopped. Exits with 1 if not.
    MayStop(may_stop::MayStop),
    /// Move replicas and leaders until all nodes have equal shares.
    Rebalance(moves::Rebalance),
    /// Move all replicas away from a node, and remove it from the cluster once it is stopped.
    Decommission(moves::Decommission),
    /// Let a decommissioned node take replicas again.
    Recommission(recommission::Recommission),
    /// Return leadership to the preferred replicas, or elect leaders uncleanly.
    Elect(elect::Elect),
    /// Give up the records that `health` names as damaged or missing, so that readers go on. They are lost for good.
    AcceptLoss(accept_loss::AcceptLoss),
    /// Split the time of produce and fetch requests into its waits, and name the likely fix for each.
    WhySlow(why_slow::WhySlow),
}

/// Flags of the commands that only read.
#[derive(Debug, Args)]
pub struct StatusFlags {
    #[arg(short, long, value_enum, default_value_t)]
    output: Format,
    #[command(flatten)]
    connection: ClusterFlags,
}

pub fn run(command: ClusterCommand) -> Exit {
    match command {
        ClusterCommand::Start(flags) => start::run(&flags),
        ClusterCommand::Status(flags) => ClusterFlags::run_unconnected(|env| async move {
            status::status(&Admin::new(flags.connection.client(env)?), flags.output).await
        }),
        ClusterCommand::Health(flags) => ClusterFlags::run_unconnected(|env| async move {
            health::health(&Admin::new(flags.connection.client(env)?), flags.output).await
        }),
        ClusterCommand::Advise(flags) => ClusterFlags::run_unconnected(|env| async move {
            advise::advise(&Admin::new(flags.connection.client(env)?), flags.output).await
        }),
        ClusterCommand::MayStop(flags) => ClusterFlags::run_unconnected(|env| async move {
            may_stop::may_stop(&Admin::new(flags.connection.client(env)?), &flags).await
        }),
        ClusterCommand::Rebalance(flags) => {
            let connection = flags.connection.clone();
            connection
                .run(|client| async move { moves::rebalance(&Admin::new(client), &flags).await })
        }
        ClusterCommand::Decommission(flags) => {
            let connection = flags.connection.clone();
            connection
                .run(|client| async move { moves::decommission(&Admin::new(client), &flags).await })
        }
        ClusterCommand::Recommission(flags) => {
            let connection = flags.connection.clone();
            connection.run(|client| async move {
                recommission::recommission(&Admin::new(client), flags.id).await
            })
        }
        ClusterCommand::AcceptLoss(flags) => {
            let connection = flags.connection.clone();
            connection
                .run(|client| async move { accept_loss::accept(&Admin::new(client), &flags).await })
        }
        ClusterCommand::WhySlow(flags) => {
            let connection = flags.connection.clone();
            connection
                .run(|client| async move { why_slow::show(&Admin::new(client), &flags).await })
        }
        ClusterCommand::Elect(flags) => {
            let connection = flags.connection.clone();
            connection.run(|client| async move { elect::elect(&Admin::new(client), &flags).await })
        }
    }
}
