//! The waits of a connection: for the client, for committed records, for deadlines, and for the node's shutdown.

use std::sync::Arc;

use ottla_env::{Env, MonoTime};
use ottla_protocol::ErrorCode;
use tokio::sync::Notify;

use super::{ClientConnection, ConnectionEnd, UNACKNOWLEDGED_MAX, UNSENT_MAX, check_node};
use crate::api::handlers::produce::Unacknowledged;
use crate::net::low_watermark;
use crate::net::socket::Moved;
use crate::node::Node;
use crate::phase::{NodePhase, reached};

impl<E: Env> ClientConnection<E> {
    /// Commits appended records and acknowledges those that are committed, then waits until the connection can continue.
    pub(super) async fn acknowledge_and_wait(&mut self) -> Result<(), ConnectionEnd> {
        let was_full = !self.has_room();
        self.commit().await;
        // Send before the wait, so that the wait can begin at once. Otherwise each burst of responses would take two loop
        // iterations.
        self.acknowledge_and_send()?;
        // Requests that the limits have held back are already in the buffer, so the socket will not become readable for them.
        if was_full && self.may_serve() && self.socket.is_mid_frame() {
            return Ok(());
        }
        let draining = *self.phase.borrow() > NodePhase::Serving;
        if self.unacknowledged.is_empty() && self.socket.outgoing.is_empty() {
            if self.socket.ended && self.muted_until.is_none() {
                return Err(ConnectionEnd::Left);
            }
            if draining {
                return Err(ConnectionEnd::Stopping);
            }
        }
        self.arm();
        let may_receive = !draining && self.has_room() && !self.socket.ended;
        let may_exchange = may_receive || !self.socket.outgoing.is_empty();
        let awaits_rest_since =
            (may_receive && self.socket.is_mid_frame()).then(|| self.node.env.now());
        let mut received = 0;
        let mut is_alarm_due = false;
        let ClientConnection {
            node, socket, limits, phase, unacknowledged, alarm, replicated, ..
        } = self;
        let oldest = unacknowledged.front();
        tokio::select! {
            biased;
            () = progress_of(node, oldest, replicated), if oldest.is_some() => {}
            moved = socket.exchange(may_receive, limits.frame_bytes), if may_exchange => {
                let moved = moved?;
                received = moved.received;
                self.note(moved);
            }
            () = alarm => is_alarm_due = true,
            () = &mut self.until_draining, if !draining => {
                // This future also completes if the node was dropped without ever draining. End the connection in that case.
                if *phase.borrow() == NodePhase::Serving {
                    return Err(ConnectionEnd::Stopping);
                }
            }
            () = reached(phase, NodePhase::Closing), if draining => return Err(ConnectionEnd::Stopping),
        }
        self.note_wait(awaits_rest_since, received);
        if is_alarm_due { self.check_time() } else { Ok(()) }
    }

    /// Counts a wait for the rest of a request against the client, unless the node had no memory to read it.
    fn note_wait(&mut self, awaits_rest_since: Option<MonoTime>, received: usize) {
        let has_lacked_memory = self.socket.has_lacked_memory;
        if has_lacked_memory {
            self.active_at = self.node.env.now();
        }
        if let Some(since) = awaits_rest_since {
            let until = if has_lacked_memory { since } else { self.node.env.now() };
            self.socket.intake.progress.note(until.since(since), received);
        }
    }

    /// Answers the Produce requests whose records are committed, and sends what the socket takes.
    pub(super) fn acknowledge_and_send(&mut self) -> Result<(), ConnectionEnd> {
        self.acknowledge()?;
        let sent = self.socket.send().map_err(ConnectionEnd::Io)?;
        self.note(Moved { received: 0, sent });
        Ok(())
    }

    /// Waits until every Produce request so far is answered. The responses may still be unsent.
    pub(super) async fn settle(&mut self) -> Result<(), ConnectionEnd> {
        self.commit().await;
        self.acknowledge()?;
        while !self.unacknowledged.is_empty() {
            self.arm();
            let ClientConnection {
                node,
                socket,
                limits,
                phase,
                alarm,
                unacknowledged,
                replicated,
                ..
            } = self;
            tokio::select! {
                biased;
                () = progress_of(node, unacknowledged.front(), replicated) => {}
                moved = socket.exchange(false, limits.frame_bytes),
                    if !socket.outgoing.is_empty() => self.note(moved?),
                () = alarm => self.check_time()?,
                () = reached(phase, NodePhase::Closing) => return Err(ConnectionEnd::Stopping),
            }
            self.acknowledge()?;
        }
        Ok(())
    }

    /// Starts the group commit for the records that were appended since the last wait.
    pub(super) async fn commit(&mut self) {
        if std::mem::take(&mut self.uncommitted) {
            // This thread may do the disk write itself, so time it as a wait for the disk.
            let is_watched = self.node.meters.waits.is_watched(self.active_at);
            let _wait = if is_watched { self.socket.meter.begin_disk_wait() } else { None };
            self.node.data_dirs.commit().await;
        }
    }

    /// Answers the oldest Produce requests whose records are committed or lost.
    fn acknowledge(&mut self) -> Result<(), ConnectionEnd> {
        while let Some(oldest) = self.unacknowledged.front() {
            let data_dirs = &self.node.data_dirs;
            if data_dirs.is_durable(&oldest.mark) && oldest.is_replicated() {
                self.answer_oldest(None)?;
            } else if data_dirs.has_lost(&oldest.mark) {
                self.answer_oldest(Some(ErrorCode::KafkaStorageError))?;
            } else {
                if self.socket.meter.lacks_commit_wait(self.active_at) {
                    self.socket.meter.begin_commit_wait(oldest.awaited_thing());
                }
                break;
            }
        }
        Ok(())
    }

    fn answer_oldest(&mut self, error: Option<ErrorCode>) -> Result<(), ConnectionEnd> {
        if error.is_none() {
            check_node(&self.node)?;
        }
        let oldest =
            self.unacknowledged.pop_front().expect("the caller has checked that there is one");
        self.socket.meter.acknowledged();
        let answer =
            self.socket.outgoing.encode(|encoder| oldest.answer(error, &self.node.meters, encoder));
        answer.map_err(ConnectionEnd::Refused)
    }

    /// Waits until the write-ahead log may have space again. Sends responses meanwhile.
    pub(super) async fn wait_for_log(&mut self) -> Result<(), ConnectionEnd> {
        self.commit().await;
        self.acknowledge()?;
        // The log is full because the disk has not taken the earlier records.
        let _full = self.socket.meter.begin_disk_wait();
        let node = Arc::clone(&self.node);
        // A new wait would lose the connection's place among those that are held back.
        let mut space = Box::pin(node.data_dirs.wait_for_space());
        loop {
            let ClientConnection { socket, limits, phase, unacknowledged, replicated, .. } = self;
            let oldest = unacknowledged.front();
            tokio::select! {
                biased;
                () = &mut space => return Ok(()),
                () = progress_of(&node, oldest, replicated), if oldest.is_some() => {}
                moved = socket.exchange(false, limits.frame_bytes),
                    if !socket.outgoing.is_empty() => self.note(moved?),
                () = reached(phase, NodePhase::Closing) => return Err(ConnectionEnd::Stopping),
            }
            self.acknowledge()?;
        }
    }

    /// Whether the next request may begin. No timer of the connection runs while a request waits, so records that are still unsent
    /// then could keep buffers of the log and deleted segments for as long as the client likes.
    pub(super) fn has_room(&self) -> bool {
        self.socket.outgoing.bytes() < UNSENT_MAX
            && !self.socket.outgoing.has_large_chunks()
            && self.unacknowledged.len() < UNACKNOWLEDGED_MAX
            && self.muted_until.is_none()
    }

    fn note(&mut self, moved: Moved) {
        self.note_unread(moved.sent);
        if moved.received + moved.sent > 0 {
            self.active_at = self.node.env.now();
        }
    }

    /// Sets the alarm to the earliest deadline, unless it already fires before that.
    fn arm(&mut self) {
        let next = self.next_deadline();
        if next < self.alarm_at {
            self.alarm_at = next;
            self.alarm = self.node.env.sleep_until(next);
        }
    }

    fn next_deadline(&self) -> MonoTime {
        let mut next = self.active_at + self.limits.idle;
        if self.socket.is_mid_frame() && self.has_room() {
            let delay = self.socket.intake.progress.check_delay();
            next = next.min(self.active_at.max(self.checked_at) + delay);
        }
        if self.socket.may_hide_progress() {
            next = next.min(self.active_at + low_watermark::WAIT_MAX);
        }
        if let Some(until) = self.muted_until {
            next = next.min(until);
        }
        if let Some(unread) = &self.unread {
            next = next.min(unread.check_at);
        }
        match self.unacknowledged.front() {
            Some(oldest) => next.min(oldest.deadline),
            None => next,
        }
    }

    /// Called when the alarm fires. Fails overdue requests, ends an idle or stalled connection, and sets the next
    /// alarm.
    fn check_time(&mut self) -> Result<(), ConnectionEnd> {
        let now = self.node.env.now();
        while self.unacknowledged.front().is_some_and(|oldest| oldest.deadline <= now) {
            self.answer_oldest(Some(ErrorCode::RequestTimedOut))?;
        }
        if now >= self.active_at + self.limits.idle {
            return Err(ConnectionEnd::Idle);
        }
        if self.muted_until.take_if(|until| *until <= now).is_some() {
            self.socket.meter.set_muted(false);
            self.active_at = now;
        }
        self.socket.intake.check_progress();
        if self.is_stalled() {
            return Err(ConnectionEnd::Stalled);
        }
        if now >= self.active_at + low_watermark::WAIT_MAX && self.socket.may_hide_progress() {
            self.socket.low_watermark.suspend();
        }
        self.check_unread(now)?;
        self.checked_at = now;
        self.alarm_at = self.next_deadline();
        assert!(self.alarm_at > now, "all overdue requests are answered");
        self.alarm = self.node.env.sleep_until(self.alarm_at);
        Ok(())
    }

    /// Whether other connections wait for this one's memory, and it makes next to no progress.
    fn is_stalled(&self) -> bool {
        let intake = &self.socket.intake;
        let may_have_sent = self.socket.has_lacked_memory || self.socket.may_hide_progress();
        intake.progress.is_stalled() && !may_have_sent && intake.starves_others()
    }
}

/// Waits for progress of the oldest Produce request: first for this node's disk, then for other replicas.
async fn progress_of<E: Env>(
    node: &Node<E>,
    oldest: Option<&Unacknowledged<E>>,
    replicated: &Notify,
) {
    let Some(oldest) = oldest else { return };
    // The caller checks whether the records are durable or lost.
    let _ended = node.data_dirs.wait_durable(&oldest.mark).await;
    if !oldest.is_replicated() {
        replicated.notified().await;
    }
}
