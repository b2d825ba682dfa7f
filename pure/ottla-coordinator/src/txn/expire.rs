//! Aborts transactions that take too long, and forgets ids that nobody uses.

use ottla_plant::{Plant, planted};
use ottla_protocol::Str;

use crate::now::Now;
use crate::txn::records;
use crate::txn::soft::WatchedTransaction;
use crate::txn::step::TransactionStep;
use crate::txn::transaction::{Transaction, TransactionState};

/// Aborts one overdue transaction, or runs the checks that are due.
pub(crate) fn timeout(step: &mut TransactionStep) {
    if let Some(id) = step.soft.overdue.pop() {
        return abort_overdue(step, &id);
    }
    let now_ms = step.now.mono_ms;
    let is_due = |check: Option<i64>| check.is_some_and(|at| at <= now_ms);
    if is_due(step.soft.timeout_check) {
        find_overdue(step);
    }
    if is_due(step.soft.expiry_check) {
        step.soft.expiry_check = Some(now_ms + step.settings.expiry_check_ms);
        let last = std::mem::replace(&mut step.soft.expiry_checked, step.now);
        // If the wall clock has just jumped ahead, nothing expires until the next check, because the clock may soon be corrected.
        if !step.now.has_jumped_since(last) {
            remove_unused(step);
        }
    }
}

/// Finds the open transactions that have timed out. They stay in `watched`, so that the next check retries an abort that could not
/// be written.
fn find_overdue(step: &mut TransactionStep) {
    let transactions = step.transactions;
    let watched = std::mem::take(&mut step.soft.watched);
    for (id, open) in transactions.iter().filter(|(_, t)| t.state == TransactionState::Ongoing) {
        let known = watched.get(id).copied().filter(|known| known.start_ms == open.start_ms);
        let known = known.unwrap_or_else(|| watch(step.now, open));
        step.soft.watched.insert(id.clone(), known);
        if step.now.mono_ms > known.due_ms {
            step.soft.overdue.push(id.clone());
        }
    }
    let next_check = step.now.mono_ms + step.settings.timeout_check_ms;
    step.soft.timeout_check = (!step.soft.watched.is_empty()).then_some(next_check);
}

/// Aborts a transaction that has timed out, and fences its producer so that late records are rejected. Does nothing if the producer
/// has ended the transaction since the check.
fn abort_overdue(step: &mut TransactionStep, id: &Str) {
    let start_ms = step.soft.watched.get(id).map(|watched| watched.start_ms);
    let is_same = |open: &&Transaction| {
        open.state == TransactionState::Ongoing && Some(open.start_ms) == start_ms
    };
    let Some(open) = step.transactions.get(id).filter(is_same) else { return };
    if planted(Plant::OverdueProducerContinues) {
        step.update(id, &open.prepared(false, open.producer_epoch, step.now.wall_ms));
    } else {
        step.fence(id, open, false);
    }
}

/// Computes when an open transaction times out. The time for which it was open before this node saw it can only be taken from the
/// wall clock. That clock may jump, so the remaining time is measured with the monotonic clock.
fn watch(now: Now, open: &Transaction) -> WatchedTransaction {
    let timeout_ms = i64::from(open.timeout_ms);
    let elapsed_ms = now.wall_ms.saturating_sub(open.start_ms).clamp(0, timeout_ms + 1);
    WatchedTransaction { start_ms: open.start_ms, due_ms: now.mono_ms + timeout_ms - elapsed_ms }
}

fn remove_unused(step: &mut TransactionStep) {
    step.decision.separable = true;
    let now_ms = step.now.wall_ms;
    let expiration_ms = step.settings.id_expiration_ms;
    // Drop the entries of `replaced_epochs` for transactional ids that the last check has deleted. This is done only now, because
    // the ids still exist if their tombstones could not be written.
    let transactions = step.transactions;
    step.soft.replaced_epochs.retain(|id, _| transactions.contains_key(id));
    for (id, transaction) in transactions {
        let is_idle = !transaction.state.is_prepared()
            && transaction.state != TransactionState::Ongoing
            && now_ms.saturating_sub(transaction.last_update_ms) >= expiration_ms;
        if is_idle {
            step.decision.records.push(records::tombstone(id));
        }
    }
}
