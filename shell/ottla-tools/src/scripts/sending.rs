//! The producer of the scripts that send records, with or without transactions.

use std::time::Duration;

use ottla_client::{
    Delivery, Error, OpenTransaction, Producer, ProducerRecord, TransactionOptions,
    TransactionWriter,
};
use ottla_env::os::{OsEnv, shutdown_signal};
use ottla_env::{Env, MonoTime};
use tokio::sync::mpsc;

use crate::scripts::call::{OsAdmin, ScriptCall};
use crate::scripts::error::ScriptOutcome;
use crate::text_input;

/// Calls `feed` until it returns false. With a `transactional.id` each call is one transaction. `settled` gets the result of each
/// record in order: the bytes of its value and its latency, or the error.
///
/// After an error of `feed` or a signal, the records before it are still delivered, but a transaction is aborted.
pub(crate) async fn send_all(
    call: &ScriptCall,
    admin: &OsAdmin,
    mut feed: impl AsyncFnMut(&RecordSender<'_>) -> ScriptOutcome<bool>,
    mut settled: impl FnMut(Result<(usize, Duration), Error>),
) -> ScriptOutcome {
    let (queue, mut queued) = mpsc::channel::<QueuedRecord>(UNSETTLED_MAX);
    let client = admin.client().clone();
    let options = call.properties.producer()?;
    let sending = async move {
        let mut signals = shutdown_signal()?;
        let mut round = async |route: SenderMode<'_>| {
            let outlet = RecordSender { env: &call.env, route, queue: &queue };
            tokio::select! {
                biased;
                signal = signals.next() => Err(signal.into()),
                more = feed(&outlet) => more,
            }
        };
        let mut more = Ok(true);
        if let Some(id) = call.properties.text("transactional.id") {
            let usual = TransactionOptions::new(id.to_owned());
            let timeout = call.properties.duration("transaction.timeout.ms", usual.timeout)?;
            let mut writer = TransactionWriter::open(
                client,
                TransactionOptions { producer: options, timeout, ..usual },
            )
            .await?;
            while more == Ok(true) {
                let transaction = writer.begin().await?;
                more = round(SenderMode::Transaction(&transaction)).await;
                if more.is_ok() {
                    transaction.commit().await.map_err(Error::from)?
                } else {
                    transaction.abort().await?
                }
            }
            writer.close().await?;
        } else {
            let producer = Producer::new(client, options)?;
            while more == Ok(true) {
                more = round(SenderMode::Plain(&producer)).await;
            }
            producer.close().await;
        }
        more.map(|_| ())
    };
    let settling = async {
        while let Some(QueuedRecord { delivery, bytes, at }) = queued.recv().await {
            settled(async { Ok((bytes, delivery?.timed().await?.1.since(at))) }.await);
        }
    };
    // A second signal ends the wait for a cluster that is gone.
    let mut signals = shutdown_signal()?;
    tokio::select! {
        biased;
        (sent, ()) = async { tokio::join!(sending, settling) } => sent,
        second = async { signals.next().await; signals.next().await } => Err(second.into()),
    }
}

pub(crate) struct RecordSender<'a> {
    env: &'a OsEnv,
    route: SenderMode<'a>,
    queue: &'a mpsc::Sender<QueuedRecord>,
}

enum SenderMode<'a> {
    Plain(&'a Producer<OsEnv>),
    Transaction(&'a OpenTransaction<'a, OsEnv>),
}

struct QueuedRecord {
    delivery: Result<Delivery, Error>,
    bytes: usize,
    at: MonoTime,
}

impl RecordSender<'_> {
    pub(crate) async fn send(&self, record: ProducerRecord) -> ScriptOutcome {
        let bytes = record.value.as_ref().map_or(0, |value| value.len());
        let at = self.env.now();
        let delivery = match self.start(record).await {
            // Stop here: every later record would time out too, and a transaction must not commit without this record.
            Err(error)
                if error.is_retriable() || matches!(self.route, SenderMode::Transaction(_)) =>
            {
                return Err(error.into());
            }
            other => other,
        };
        Ok(self.queue.send(QueuedRecord { delivery, bytes, at }).await.or(Err(Error::Closed))?)
    }

    /// Sends a record whose result the caller awaits.
    pub(crate) async fn start(&self, record: ProducerRecord) -> Result<Delivery, Error> {
        match self.route {
            SenderMode::Plain(producer) => producer.send(record).await,
            SenderMode::Transaction(transaction) => transaction.send(record).await,
        }
    }
}

/// The next piece of standard input; empty at its end.
pub(crate) async fn input(env: &OsEnv) -> ScriptOutcome<Vec<u8>> {
    Ok(env.run_blocking(text_input::read_some).await.or(Err(Error::Closed))??)
}

/// The maximum number of sent records whose result is not known yet.
const UNSETTLED_MAX: usize = 200_000;
