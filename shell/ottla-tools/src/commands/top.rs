//! `ottla top`: shows the rates, the lag and the health of a cluster, and keeps them current.

use std::io::IsTerminal;
use std::time::Duration;

use clap::Args;
use ottla_client::Admin;
use ottla_env::Env;
use ottla_env::os::{OsEnv, shutdown_signal};
use tokio::sync::{mpsc, watch};

use super::{ClusterFlags, CommandResult, Failure, table, text_input};
use crate::exit::Exit;
use crate::{output, units};

mod board;
mod readings;
mod screen;
mod terminal;

use board::Dashboard;
use readings::TopSampler;
use screen::ScreenSelection;
use terminal::FullScreen;

/// `ottla top`
#[derive(Debug, Args)]
pub struct Top {
    /// Time between two readings; at least one second.
    #[arg(short, long, value_name = "SECONDS", default_value = "2", value_parser = units::seconds)]
    interval: Duration,
    /// Measure for one interval, print all rows and end. This is the default without a terminal.
    #[arg(long)]
    once: bool,
    #[command(flatten)]
    connection: ClusterFlags,
}

const SECOND: Duration = Duration::from_secs(1);
/// The screen follows a new size of the terminal within this time.
const REDRAW: Duration = Duration::from_millis(250);

pub fn run(flags: &Top) -> Exit {
    let interval = flags.interval.max(SECOND);
    let is_live = !flags.once && *output::IS_TERMINAL && std::io::stdin().is_terminal();
    flags.connection.run(|client| async move {
        let readings = TopSampler::new(Admin::new(client.clone()));
        let env = client.env();
        if is_live {
            live(env, readings, interval).await
        } else {
            once(env, readings, interval).await
        }
    })
}

async fn once(env: &OsEnv, mut readings: TopSampler, interval: Duration) -> CommandResult {
    readings.take().await?;
    env.sleep(interval).await;
    readings.take().await?;
    let board = readings.board();
    let mut text = format!("{}\n{}\n{}\n", board.title, board.health, board.totals);
    board.warnings.iter().for_each(|line| output::eprint_line(&format!("warning: {line}")));
    for list in &board.lists {
        let mut table = table::table(list.header);
        list.rows.iter().for_each(|row| table.add_row(&row.cells));
        text.push_str(&format!("\n{}", table::text(&table)));
    }
    output::print(&text);
    Ok(Exit::Done)
}

async fn live(env: &OsEnv, readings: TopSampler, interval: Duration) -> CommandResult {
    let mut signals = shutdown_signal().map_err(Failure::Io)?;
    let (sender, mut boards) = watch::channel(readings.board());
    let mut measuring = std::pin::pin!(measure(env, readings, interval, sender));
    let mut screen = FullScreen::enter().map_err(Failure::Io)?;
    let mut choice = ScreenSelection::default();
    let mut keys = keys(env);
    loop {
        screen.draw(|buffer| choice.draw(&boards.borrow(), buffer)).map_err(Failure::Io)?;
        tokio::select! {
            biased;
            () = &mut measuring => break,
            _ = signals.next() => break,
            typed = keys.recv() => if !typed.is_some_and(|typed| choice.press(&typed)) { break },
            _ = boards.changed() => {}
            () = env.sleep(REDRAW) => {}
        }
    }
    Ok(Exit::Done)
}

async fn measure(
    env: &OsEnv,
    mut readings: TopSampler,
    interval: Duration,
    boards: watch::Sender<Dashboard>,
) {
    // Rates need two readings of the counters, so the second reading is taken after only one second.
    let mut pause = SECOND;
    loop {
        let mut taking = Box::pin(readings.take());
        let taken = match env.timeout(3 * SECOND, &mut taking).await {
            Ok(taken) => taken,
            Err(_) => {
                boards.send_modify(|board| board.mark_stale("the cluster does not answer"));
                (&mut taking).await
            }
        };
        drop(taking);
        match taken {
            Ok(()) => drop(boards.send_replace(readings.board())),
            Err(error) => boards.send_modify(|board| board.mark_stale(&error.to_string())),
        }
        env.sleep(std::mem::replace(&mut pause, interval)).await;
    }
}

/// The bytes that the user types. The thread ends with the process, because nothing can interrupt its read.
fn keys(env: &OsEnv) -> mpsc::Receiver<Vec<u8>> {
    let (sender, keys) = mpsc::channel(16);
    drop(env.spawn_dedicated("keys", async move {
        while let Ok(typed) = text_input::read_some() {
            if typed.is_empty() || sender.send(typed).await.is_err() {
                return;
            }
        }
    }));
    keys
}
