//! The consumer's reactions to the responses of leaders.

use std::sync::Arc;
use std::time::Duration;

use ottla_env::Env;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::{ShareAcknowledgeResponse, ShareFetchResponse};

use super::acks::{QueuedAck, results_of};
use super::record::{LockOrigin, ShareAck};
use super::session::{LeaderSession, SessionError};
use super::{ShareConsumer, acquired};
use crate::connection::Connection;
use crate::consumer::decode::open_batch;
use crate::error::{Error, Result};

/// The maximum number of outcomes that polls keep for the next commit.
const OUTCOMES_KEPT_MAX: usize = 100_000;

/// The result of a finished request, with the id of its broker.
pub(super) enum ShareAnswer<E: Env> {
    Fetched(i32, Result<(Arc<Connection<E>>, ShareFetchResponse)>),
    Acknowledged(i32, Result<ShareAcknowledgeResponse>),
    Metadata,
}

impl<E: Env> ShareConsumer<E> {
    /// Takes the responses that have arrived, and ends the sessions whose connection has ended.
    pub(super) fn take_answers(&mut self) {
        while let Ok(answer) = self.answers.try_recv() {
            self.take_answer(answer);
        }
        let idle = self.sessions.iter().filter(|(_, session)| session.request.is_none());
        let lost = idle.filter_map(|(broker, session)| {
            Some((*broker, session.connection.as_ref().filter(|one| one.is_failed())?.failure()))
        });
        for (broker, error) in Vec::from_iter(lost) {
            self.end_session(broker, &error);
        }
    }

    /// Waits for the next response. A request must be in flight.
    pub(super) async fn next_answer(&mut self) {
        if let Some(answer) = self.answers.recv().await {
            self.take_answer(answer);
        }
    }

    pub(super) fn take_answer(&mut self, answer: ShareAnswer<E>) {
        match answer {
            ShareAnswer::Metadata => self.metadata.is_under_way = false,
            ShareAnswer::Fetched(broker, Ok((connection, answer))) => {
                self.take_records(broker, connection, &answer);
            }
            ShareAnswer::Fetched(broker, Err(error)) => {
                self.end_session(broker, &error);
                self.note_error(broker, error);
            }
            ShareAnswer::Acknowledged(broker, Ok(answer)) => self.take_outcomes(broker, &answer),
            ShareAnswer::Acknowledged(broker, Err(error)) => self.end_session(broker, &error),
        }
    }

    /// Forgets the outcomes that an application without commits would never ask for.
    pub(super) fn trim_outcomes(&mut self) {
        self.outcomes.drain(..self.outcomes.len().saturating_sub(OUTCOMES_KEPT_MAX));
    }

    /// Releases records of a late fetch that have been buffered for half of their lock duration. They could not be processed in
    /// time.
    pub(super) fn release_stale(&mut self) {
        let (now, Some(lock)) = (self.client.env().now(), self.lock_duration) else { return };
        while let Some(record) = self.records.pop_front_if(|one| one.origin.until < now + lock / 2)
        {
            let LockOrigin { broker, partition, lock, .. } = record.origin;
            let ack =
                QueuedAck::unseen((record.offset, record.offset), ShareAck::Release as i8, lock);
            if let Some(session) = self.sessions.get_mut(&broker) {
                session.acks.push(partition, ack.without_failure());
            }
        }
    }

    fn take_records(
        &mut self,
        broker: i32,
        connection: Arc<Connection<E>>,
        answer: &ShareFetchResponse,
    ) {
        let Some(session) = self.sessions.get_mut(&broker) else { return };
        (session.request, session.connection) = (None, Some(connection));
        self.serial += 1;
        let before = self.records.len();
        let mut trouble = None;
        let lock =
            Duration::from_millis(u64::try_from(answer.acquisition_lock_timeout_ms).unwrap_or(0));
        let session_number = session.number;
        let until = self.client.env().now() + lock;
        for topic in &answer.responses {
            for one in &topic.partitions {
                let partition = (topic.topic_id, one.partition_index);
                let Some(name) = session.partitions.get(&partition) else { continue };
                let doing = || format!("fetch from {name}-{}", one.partition_index);
                trouble = Error::check(one.error_code, doing, one.error_message.as_deref())
                    .err()
                    .or(trouble);
                let origin = LockOrigin {
                    broker,
                    session: session_number,
                    partition,
                    lock: self.serial,
                    until,
                };
                let picked =
                    acquired::pick(name, one, origin, (&mut { usize::MAX }, &mut open_batch));
                if let Some(fault) = picked.fault {
                    let code = ErrorCode::CorruptMessage;
                    self.failure = Some(Error::Answer {
                        code,
                        doing: doing(),
                        message: Some(fault.to_string()),
                    });
                }
                self.records.extend(picked.records);
                picked.acks.into_iter().for_each(|ack| session.acks.push(partition, ack));
            }
        }
        let has_records = self.records.len() > before;
        self.empty_fetches = if has_records { 0 } else { self.empty_fetches.saturating_add(1) };
        if has_records && !lock.is_zero() {
            self.lock_duration = Some(lock);
        }
        // One partition that fails must not slow down the others of its leader.
        if has_records || trouble.is_none() {
            session.trouble = None;
        }
        match trouble {
            Some(error) if has_records && may_pass(&error) => self.metadata.is_stale = true,
            Some(error) => self.note_error(broker, error),
            None => {}
        }
    }

    fn take_outcomes(&mut self, broker: i32, answer: &ShareAcknowledgeResponse) {
        let Some(session) = self.sessions.get_mut(&broker) else { return };
        session.request = None;
        let sent = std::mem::take(&mut session.sent);
        self.outcomes.extend(session.acks.settle(sent, results_of(answer)));
    }

    /// The session's locks are lost, or can no longer be acknowledged. The next fetch opens a new session.
    fn end_session(&mut self, broker: i32, error: &Error) {
        let Some(session) = self.sessions.get_mut(&broker) else { return };
        self.serial += 1;
        let ended = std::mem::replace(session, LeaderSession::new(self.serial));
        session.trouble = ended.trouble;
        let result = Err(error.clone());
        self.outcomes.extend(ended.sent.end(&result).chain(ended.acks.end(&result)));
        self.records.retain(|record| record.origin.session != ended.number);
    }

    /// Pauses the fetches from a broker. The application gets the error if it is permanent or has lasted too long.
    fn note_error(&mut self, broker: i32, error: Error) {
        let Some(session) = self.sessions.get_mut(&broker) else { return };
        let now = self.client.env().now();
        let options = self.client.options();
        let (mut since, pause) = match session.trouble {
            Some(trouble) => (trouble.since, (trouble.pause * 2).min(options.retry_backoff_max)),
            None => (now, options.retry_backoff),
        };
        if !may_pass(&error) || now.since(since) >= options.api_timeout {
            (since, self.failure) = (now, Some(error));
        }
        session.trouble = Some(SessionError { since, pause, retry_at: now + pause });
        self.metadata.is_stale = true;
    }
}

/// Whether an error may be transient. That includes UNKNOWN_SERVER_ERROR, which a leader returns while the group has no state for
/// the partition.
fn may_pass(error: &Error) -> bool {
    error.is_retriable()
        || matches!(error.code(), Some(ErrorCode::UnknownServerError | ErrorCode::FencedStateEpoch))
}
