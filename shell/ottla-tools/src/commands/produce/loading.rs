//! Sends the input without transactions, and reports afterwards which rows or lines the cluster has acknowledged.

use futures_util::future::OptionFuture;
use ottla_client::{Delivery, Producer};
use ottla_env::os::{OsEnv, ShutdownSignals, shutdown_signal};

use super::input::{self, InputRecords};
use super::{DELIVERIES_MAX, LARGE_BYTES, Produce, print_offset};
use crate::commands::{CommandResult, Failure};
use crate::exit::{self, Exit};
use crate::output;

#[derive(Default)]
struct SentRows {
    /// Each record with its first and its last row. They differ for a JSON value of several lines.
    open: Vec<((u64, u64), Delivery)>,
    /// The first and the last row that were given to the producer.
    span: Option<(u64, u64)>,
    acknowledged: u64,
    /// The ranges of row numbers within `span` that were not acknowledged.
    failed: Vec<(u64, u64)>,
    failure: Option<Failure>,
}

pub(super) async fn load(
    producer: &Producer<OsEnv>,
    mut input: InputRecords<'_>,
    flags: &Produce,
) -> CommandResult {
    let mut rows = SentRows::default();
    let outcome = rows.send(producer, &mut input, flags).await;
    // Records before a bad line are still sent, so that the line's number tells where to continue.
    producer.flush().await;
    rows.await_acks(0, flags.verbose).await;
    input.finish();
    let outcome = rows.failure.take().map_or(outcome, Err);
    let is_whole = matches!(outcome, Ok(Exit::Done));
    let exit = outcome.unwrap_or_else(exit::report);
    // If the input has had only one line, the error says all.
    let has_failed_line = !rows.failed.is_empty() && rows.span != Some((1, 1));
    if flags.input.table_format().is_some() || has_failed_line {
        output::eprint_line(&rows.account(flags.input.unit(), is_whole));
    }
    Ok(exit)
}

impl SentRows {
    async fn send(
        &mut self,
        producer: &Producer<OsEnv>,
        input: &mut InputRecords<'_>,
        flags: &Produce,
    ) -> CommandResult {
        let verbose = flags.verbose;
        // Only a table can be resumed at a row, so a signal ends other input at once.
        let mut signals = flags.input.table_format().map(|_| shutdown_signal()).transpose()?;
        while self.failure.is_none() {
            tokio::select! {
                biased;
                Some(_) = OptionFuture::from(signals.as_mut().map(ShutdownSignals::next)) => return Ok(Exit::Interrupted),
                more = input.read() => if !more? {
                    break;
                },
            }
            while self.failure.is_none()
                && let Some(record) = input.next()
            {
                let record = record?;
                let rows = input.last_rows();
                let is_large = input::size(&record) > LARGE_BYTES;
                self.open.push((rows, producer.send(record).await?));
                if is_large {
                    self.await_acks(0, verbose).await;
                }
            }
            if verbose {
                self.await_acks(0, verbose).await;
            } else if self.open.len() >= DELIVERIES_MAX {
                // The newer half keeps the connection busy meanwhile.
                self.await_acks(DELIVERIES_MAX / 2, verbose).await;
            }
        }
        Ok(Exit::Done)
    }

    /// Waits for all acknowledgements except those of the newest `left` rows.
    async fn await_acks(&mut self, left: usize, verbose: bool) {
        let newest = self.open.split_off(self.open.len() - left);
        for (rows, delivery) in std::mem::replace(&mut self.open, newest) {
            let outcome = delivery.await;
            self.count(rows, outcome.is_ok());
            match outcome {
                Ok(delivered) if verbose => print_offset(&delivered),
                Ok(_) => {}
                Err(error) => drop(self.failure.get_or_insert(error.into())),
            }
        }
    }

    fn count(&mut self, (from, to): (u64, u64), is_acknowledged: bool) {
        let before = self.span.map(|(_, last)| last);
        self.span = Some((self.span.map_or(from, |(first, _)| first), to));
        match self.failed.last_mut() {
            _ if is_acknowledged => self.acknowledged += 1,
            Some((_, last)) if Some(*last) == before => *last = to,
            _ => self.failed.push((from, to)),
        }
    }

    fn account(&self, unit: &str, is_whole: bool) -> String {
        let run = |(first, last): (u64, u64)| match first == last {
            true => format!("{unit} {first}"),
            false => format!("{unit}s {first} to {last}"),
        };
        let records = format!(
            "{} record{}",
            self.acknowledged,
            if self.acknowledged == 1 { "" } else { "s" }
        );
        let failed: Vec<String> = self.failed.iter().copied().map(run).collect();
        match self.span {
            _ if is_whole => format!("sent {records}"),
            None => "nothing was sent".to_owned(),
            Some(span) if failed.is_empty() => {
                format!("sent {} ({records}); to go on, add --first-row {}", run(span), span.1 + 1)
            }
            Some(span) if self.acknowledged == 0 => {
                format!(
                    "the cluster has acknowledged none of {}, and no later one was sent",
                    run(span)
                )
            }
            Some(span) => format!(
                "sent {} ({records}), except {}, which the cluster has not acknowledged; no later one was sent",
                run(span),
                failed.join(", ")
            ),
        }
    }
}
