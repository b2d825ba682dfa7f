//! A reader that first gets all current records of a view, and then each change. A view is an in-memory table with the latest
//! record of each key of a compacted topic. Its "changelog" lists the entries in the order in which they changed, and each change
//! has a sequence number.
//!
//! The changelog has only the newest entry of each key. So a slow reader skips the values in between, and costs no memory. But each
//! write moves its key to the end of the changelog, and a reader that never gets there would never see the busiest keys. So the
//! first state comes in a scan in key order, and a reader that keeps lagging makes further scans. Each scan ends, and sends each
//! key once.

use crate::entry::EntryState;
use crate::newest::KeyState;
use crate::selection::{KeyPosition, KeySelection};
use crate::view::KeyView;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChangeCursor {
    /// The number of the view's last change when the reader began. The reader has never seen a key that was deleted before that.
    began_at: u64,
    /// The reader has all values up to this change, or newer ones of the same keys.
    values_through: u64,
    /// The reader has all deletions up to this change. It is ahead of `values_through` only during a scan.
    deletions_through: u64,
    scan: Option<KeyScan>,
    has_scanned: bool,
    /// The entries that the reader has taken since it last reached the end of the changelog or of a scan.
    taken_while_lagging: usize,
}

/// Delivers the changes up to `through`: first the deletions, then the current values in key order.
#[derive(Debug, Clone, PartialEq, Eq)]
struct KeyScan {
    through: u64,
    position: KeyPosition,
}

/// The view has forgotten a deletion that the reader needs. The reader must drop its keys, and begin with a new cursor.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CursorExpired;

impl ChangeCursor {
    pub fn new(view: &KeyView) -> ChangeCursor {
        let began_at = view.last_change();
        ChangeCursor {
            began_at,
            values_through: 0,
            deletions_through: began_at,
            scan: Some(KeyScan { through: began_at, position: KeyPosition::default() }),
            has_scanned: false,
            taken_while_lagging: 0,
        }
    }

    /// Whether the reader has its first state, and all changes up to this one.
    pub fn has_reached(&self, change: u64) -> bool {
        self.has_scanned && self.values_through >= change
    }

    /// The number of the view's last change when the reader began. After a later change, it may have an earlier value of that key.
    pub fn began_at(&self) -> u64 {
        self.began_at
    }

    /// Passes over the changes up to this one. The last read must have reached the end, and the reader must select none of them.
    pub fn skip_through(&mut self, change: u64) {
        assert!(self.scan.is_none(), "a reader in a scan has not reached the end");
        self.values_through = self.values_through.max(change);
        self.deletions_through = self.values_through;
    }

    /// Hands the next changed keys to `take`, until it returns false or the call has done a bounded amount of work. Returns whether the
    /// reader has the current state.
    ///
    /// # Errors
    /// If the reader was too slow.
    pub fn read(
        &mut self,
        view: &KeyView,
        selection: &KeySelection,
        mut take: impl FnMut(&KeyState<'_>) -> bool,
    ) -> Result<bool, CursorExpired> {
        if view.forgotten_through > self.deletions_through {
            return Err(CursorExpired);
        }
        // A scan visits all keys, so it is expensive. It begins only after the lagging reader has taken so many entries that the
        // scan costs a small multiple of sending those.
        if self.scan.is_none() && self.taken_while_lagging > (view.len() / 64).max(LAG_MIN) {
            self.scan =
                Some(KeyScan { through: view.last_change(), position: KeyPosition::default() });
        }
        match self.scan.take() {
            None => self.read_changelog(view, selection, None, &mut take),
            Some(scan) if self.deletions_through < scan.through => {
                self.read_changelog(view, selection, Some(scan.through), &mut take);
                self.scan = Some(scan);
            }
            Some(scan) => self.continue_scan(view, selection, scan, &mut take),
        }
        let is_current = self.scan.is_none() && self.values_through == view.last_change();
        if is_current {
            self.taken_while_lagging = 0;
        }
        Ok(is_current)
    }

    /// Reads entries in the order of their changes. With `scan_end`, it reads only the deletions up to that change.
    fn read_changelog(
        &mut self,
        view: &KeyView,
        selection: &KeySelection,
        scan_end: Option<u64>,
        take: &mut impl FnMut(&KeyState<'_>) -> bool,
    ) {
        let end = scan_end.unwrap_or(view.last_change());
        let positions =
            view.log.position_after(self.deletions_through)..view.log.position_after(end);
        let mut reached = end;
        for (visited, position) in positions.enumerate() {
            let entry = &view.log[position];
            let is_wanted = match entry.state {
                EntryState::Current => scan_end.is_none(),
                EntryState::Deletion => true,
                EntryState::Obsolete => false,
            };
            self.taken_while_lagging += usize::from(is_wanted);
            let is_selected = is_wanted
                && selection.has_partition(entry.partition)
                && selection.has_key_of(entry);
            if is_selected && !take(&view.state_of(entry, selection)) || visited == VISITED_MAX {
                reached = entry.change;
                break;
            }
        }
        self.deletions_through = reached;
        if scan_end.is_none() {
            self.values_through = reached;
        }
    }

    fn continue_scan(
        &mut self,
        view: &KeyView,
        selection: &KeySelection,
        mut scan: KeyScan,
        take: &mut impl FnMut(&KeyState<'_>) -> bool,
    ) {
        let start = scan.position.clone();
        for (visited, entry) in view.list(selection, &start).enumerate() {
            scan.position.pass(selection, entry);
            let state = view.state_of(entry, selection);
            // A key in several partitions can lose its value without a deletion, through a record with an older timestamp.
            let is_needed = state.values_at(entry).next().is_some()
                || self.has_scanned && state.entries.len() > 1;
            if is_needed && state.last_change() > self.values_through && !take(&state)
                || visited == VISITED_MAX
            {
                self.scan = Some(scan);
                return;
            }
        }
        self.values_through = scan.through;
        self.has_scanned = true;
        self.taken_while_lagging = 0;
    }
}

/// The maximum number of entries that one read visits, so that a reader of few keys does not lock the view for long while it skips
/// all others.
const VISITED_MAX: usize = 10_000;
const LAG_MIN: usize = 256;
