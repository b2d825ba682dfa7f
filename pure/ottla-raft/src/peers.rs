//! Tracks the requests that this replica has sent to its peers. Each peer gets at most one request at a time, and after a failed
//! request the replica backs off.

use std::collections::BTreeMap;

use crate::replica::NodeId;

/// State of a peer that is not ready for a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum PeerState {
    Awaiting { correlation: u64, until_ms: i64 },
    BackingOff { until_ms: i64 },
}

/// Pause after a request that timed out.
const SILENCE_PAUSE_MS: i64 = 20;

#[derive(Debug, Clone, Default)]
pub(crate) struct Peers {
    peers: BTreeMap<NodeId, PeerState>,
    last_correlation: u64,
}

impl Peers {
    /// Ends the backoffs and the requests whose time is up. A peer whose request timed out gets a short backoff, so that another
    /// peer is asked first.
    pub(crate) fn expire(&mut self, now_ms: i64) {
        for peer in self.peers.values_mut() {
            if let PeerState::Awaiting { until_ms, .. } = *peer
                && until_ms <= now_ms
            {
                *peer =
                    PeerState::BackingOff { until_ms: until_ms.saturating_add(SILENCE_PAUSE_MS) };
            }
        }
        self.peers.retain(|_, peer| match peer {
            PeerState::Awaiting { .. } => true,
            PeerState::BackingOff { until_ms } => now_ms < *until_ms,
        });
    }

    pub(crate) fn is_ready(&mut self, id: NodeId, now_ms: i64) -> bool {
        self.expire(now_ms);
        !self.peers.contains_key(&id)
    }

    pub(crate) fn is_backing_off(&mut self, id: NodeId, now_ms: i64) -> bool {
        self.expire(now_ms);
        matches!(self.peers.get(&id), Some(PeerState::BackingOff { .. }))
    }

    /// Whether any peer still has to answer.
    pub(crate) fn is_awaiting(&mut self, now_ms: i64) -> bool {
        self.expire(now_ms);
        self.peers.values().any(|peer| matches!(peer, PeerState::Awaiting { .. }))
    }

    /// Records that a request was sent. Returns its correlation id.
    pub(crate) fn sent(&mut self, id: NodeId, until_ms: i64) -> u64 {
        let correlation = self.count();
        self.peers.insert(id, PeerState::Awaiting { correlation, until_ms });
        correlation
    }

    /// Returns a new correlation id without marking any peer as busy, so that other requests to the same peer can still be sent.
    pub(crate) fn count(&mut self) -> u64 {
        self.last_correlation += 1;
        self.last_correlation
    }

    /// Records a response. Returns false if it comes too late, or if the request was sent before this replica changed its role.
    pub(crate) fn answered(&mut self, id: NodeId, correlation: u64) -> bool {
        let awaited = matches!(self.peers.get(&id),
            Some(PeerState::Awaiting { correlation: sent, .. }) if *sent == correlation);
        if awaited {
            self.peers.remove(&id);
        }
        awaited
    }

    pub(crate) fn back_off(&mut self, id: NodeId, until_ms: i64) {
        self.peers.insert(id, PeerState::BackingOff { until_ms });
    }

    /// Forgets all requests in flight when this replica changes its role, so that their responses are ignored.
    pub(crate) fn reset(&mut self) {
        self.peers.clear();
    }

    /// The earliest time at which a peer is ready again.
    pub(crate) fn deadline(&self) -> Option<i64> {
        let due = |peer: &PeerState| match peer {
            PeerState::Awaiting { until_ms, .. } | PeerState::BackingOff { until_ms } => *until_ms,
        };
        self.peers.values().map(due).min()
    }
}
