//! `ottla produce --transactional-id`: sends the input in one transaction, or in several.

use std::time::Duration;

use ottla_client::{
    Client, CommitError, Delivery, OpenTransaction, ProducerOptions, TransactionOptions,
    TransactionWriter,
};
use ottla_env::os::{OsEnv, ShutdownSignals, shutdown_signal};
use ottla_env::{Env, MonoTime};
use ottla_protocol::Str;

use super::input::InputRecords;
use super::{Produce, await_acks};
use crate::commands::{CommandResult, Failure};
use crate::exit::Exit;
use crate::output;

/// Where a transaction ends and the next one begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CommitEvery {
    Records(u64),
    Time(Duration),
}

impl CommitEvery {
    /// Reads "1000", "500ms", "10s" or "5m".
    pub(super) fn parse(text: &str) -> Result<CommitEvery, String> {
        let every = match text.ends_with(char::is_alphabetic) {
            true => crate::units::millis(text).ok().filter(|time| !time.is_zero()).map(Self::Time),
            false => text.parse().ok().filter(|count| *count > 0).map(Self::Records),
        };
        every.ok_or_else(|| {
            format!("\"{text}\" is neither a number of records nor a time such as 500ms or 10s")
        })
    }
}

/// Why no more records are added to a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum FillEnd {
    Enough,
    AtEnd,
    Interrupted,
}

pub(super) async fn produce(
    client: Client<OsEnv>,
    id: &str,
    producer: ProducerOptions,
    topic: &Str,
    flags: &Produce,
) -> CommandResult {
    if !producer.idempotent {
        return Err(Failure::Input("transactions need --acks all".to_owned()));
    }
    let mut signals = shutdown_signal()?;
    let env = client.env().clone();
    let options = TransactionOptions {
        timeout: flags.transaction_timeout,
        producer,
        ..TransactionOptions::new(Str::copy_from(id))
    };
    let mut input = InputRecords::new(&env, Some(client.clone()), topic, flags).await?;
    let mut writer = TransactionWriter::open(client, options).await?;
    let unit = flags.input.unit();
    let mut committed = 0;
    loop {
        let transaction = writer.begin().await.inspect_err(|_| explain(unit, committed))?;
        let mut deliveries = Vec::new();
        let filled = fill(&env, &transaction, &mut input, &mut signals, &mut deliveries, flags);
        let filled = filled.await;
        if !matches!(filled, Ok(FillEnd::Enough)) {
            input.finish();
        }
        let filled = match filled {
            Ok(FillEnd::Interrupted) => {
                let _ = transaction.abort().await;
                explain(unit, committed);
                return Ok(Exit::Interrupted);
            }
            Ok(filled) => filled,
            Err(failure) => {
                let _ = transaction.abort().await;
                explain(unit, committed);
                return Err(failure);
            }
        };
        if let Err(error) = transaction.commit().await {
            resolve(&mut writer, error, unit, committed, input.finished_lines()).await?;
        }
        committed = input.finished_lines();
        await_acks(&mut deliveries, flags.verbose).await?;
        if filled == FillEnd::AtEnd {
            writer.close().await?;
            return Ok(Exit::Done);
        }
    }
}

/// Adds records to a transaction until it is complete.
async fn fill(
    env: &OsEnv,
    transaction: &OpenTransaction<'_, OsEnv>,
    input: &mut InputRecords<'_>,
    signals: &mut ShutdownSignals,
    deliveries: &mut Vec<Delivery>,
    flags: &Produce,
) -> CommandResult<FillEnd> {
    let mut count = 0;
    // The time limit of a transaction starts with its first record.
    let mut deadline: Option<MonoTime> = None;
    loop {
        while let Some(record) = input.next() {
            let delivery = transaction.send(record?).await?;
            // A failed record fails the commit, so deliveries need to be tracked only for verbose output.
            if flags.verbose {
                deliveries.push(delivery);
            }
            count += 1;
            match flags.commit_every {
                Some(CommitEvery::Records(limit)) if count >= limit => return Ok(FillEnd::Enough),
                Some(CommitEvery::Time(limit)) => {
                    let deadline = *deadline.get_or_insert_with(|| env.now() + limit);
                    if env.now() >= deadline {
                        return Ok(FillEnd::Enough);
                    }
                }
                _ => {}
            }
        }
        let wait = async {
            match deadline {
                Some(at) => env.sleep_until(at).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            _ = signals.next() => return Ok(FillEnd::Interrupted),
            more = input.read() => if !more? {
                return Ok(FillEnd::AtEnd);
            },
            () = wait => return Ok(FillEnd::Enough),
        }
    }
}

/// Handles a failed commit. If its outcome is unknown, this asks whether the transaction was committed after all. If it was not,
/// this fails and tells the user how much of the input is committed.
async fn resolve(
    writer: &mut TransactionWriter<OsEnv>,
    error: CommitError,
    unit: &str,
    committed: u64,
    last: u64,
) -> CommandResult<()> {
    if let CommitError::Unknown(_) = error {
        match writer.was_committed().await {
            Ok(true) => return Ok(()),
            Ok(false) => {}
            Err(_) => {
                let first = committed + 1;
                output::eprint_line(&format!(
                    "it is unknown whether {unit}s {first} to {last} were committed"
                ));
                return Err(ottla_client::Error::from(error).into());
            }
        }
    }
    explain(unit, committed);
    Err(ottla_client::Error::from(error).into())
}

/// Says what consumers will see after a failure.
fn explain(unit: &str, committed: u64) {
    output::eprint_line(&match committed {
        0 => "nothing was committed".to_owned(),
        last => format!("the records up to {unit} {last} were committed, and none after them"),
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commits_follow_a_number_of_records_or_a_time() {
        let second = Duration::from_secs(1);
        assert_eq!(CommitEvery::parse("1000"), Ok(CommitEvery::Records(1000)));
        assert_eq!(CommitEvery::parse("1000ms"), Ok(CommitEvery::Time(second)));
        assert_eq!(CommitEvery::parse("2m"), Ok(CommitEvery::Time(120 * second)));
        for bad in ["", "0", "0s", "s", "-1", "1y", "1.5"] {
            assert!(CommitEvery::parse(bad).is_err(), "{bad}");
        }
    }
}
