//! The connections that have not finished their TLS handshake or their login. Their number and their time are limited,
//! so that strangers take neither the memory nor the connections of users.
//!
//! A full lobby closes the oldest connection of the address that has the most. Rejecting the newest instead would let
//! a stranger lock everybody out by sitting still.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use ottla_env::{Env, MonoTime};
use parking_lot::Mutex;
use tokio::sync::oneshot;

/// Time from the connect to the end of the login.
const STAY_MAX: Duration = Duration::from_secs(30);
/// Memory that one stranger can occupy: a message of the handshake or of the login, and the session.
const SEAT_BYTES: usize = 96 << 10;
/// Even one client logs in on several connections at once.
const SEATS_MIN: usize = 8;

pub(crate) struct Lobby {
    seats_for_memory: usize,
    guests: Mutex<LobbyGuests>,
}

#[derive(Default)]
struct LobbyGuests {
    /// By address and arrival. Dropping the sender ends the connection.
    seats: BTreeMap<IpAddr, BTreeMap<u64, oneshot::Sender<()>>>,
    /// Each address with its number of seats and its first arrival.
    ranking: BTreeSet<(usize, Reverse<u64>, IpAddr)>,
    count: usize,
    arrivals: u64,
}

/// The reason why a stranger has to go.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SeatLoss {
    TooSlow,
    Crowded,
}

impl Lobby {
    pub(crate) fn new(memory_bytes: usize) -> Arc<Lobby> {
        let seats_for_memory = memory_bytes / SEAT_BYTES;
        Arc::new(Lobby { seats_for_memory, guests: Mutex::default() })
    }

    /// Seats a new connection. Strangers get half of the `connections` that the node allows.
    pub(crate) fn enter(
        self: &Arc<Self>,
        ip: IpAddr,
        connections: usize,
        now: MonoTime,
    ) -> LobbySeat {
        let (mut guests, ip) = (self.guests.lock(), ip.to_canonical());
        if guests.count >= self.seats_for_memory.min(connections / 2).max(SEATS_MIN)
            && let Some(&(_, Reverse(oldest), most)) = guests.ranking.last()
        {
            guests.set(most, oldest, None);
        }
        let ((sender, ended), arrival) = (oneshot::channel(), guests.arrivals);
        guests.arrivals += 1;
        guests.set(ip, arrival, Some(sender));
        LobbySeat { lobby: Arc::clone(self), ip, arrival, ended, deadline: now + STAY_MAX }
    }
}

impl LobbyGuests {
    fn set(&mut self, ip: IpAddr, arrival: u64, sender: Option<oneshot::Sender<()>>) {
        let mut seats = self.seats.remove(&ip).unwrap_or_default();
        if let Some(first) = seats.keys().next() {
            self.ranking.remove(&(seats.len(), Reverse(*first), ip));
        }
        self.count -= seats.len();
        seats.remove(&arrival);
        seats.extend(sender.map(|sender| (arrival, sender)));
        self.count += seats.len();
        if let Some(first) = seats.keys().next() {
            self.ranking.insert((seats.len(), Reverse(*first), ip));
            self.seats.insert(ip, seats);
        }
    }
}

/// The place of one connection. Dropping it leaves the lobby.
pub(crate) struct LobbySeat {
    lobby: Arc<Lobby>,
    ip: IpAddr,
    arrival: u64,
    ended: oneshot::Receiver<()>,
    deadline: MonoTime,
}

impl LobbySeat {
    /// Runs `work` unless the seat is lost first. After a loss the connection must end.
    pub(crate) async fn during<F: Future>(
        &mut self,
        env: &impl Env,
        work: F,
    ) -> Result<F::Output, SeatLoss> {
        tokio::select! {
            biased;
            _dropped = &mut self.ended => Err(SeatLoss::Crowded),
            () = env.sleep_until(self.deadline) => Err(SeatLoss::TooSlow),
            output = work => Ok(output),
        }
    }
}

impl Drop for LobbySeat {
    fn drop(&mut self) {
        self.lobby.guests.lock().set(self.ip, self.arrival, None);
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot::error::TryRecvError;

    use super::*;

    #[test]
    fn a_crowd_from_one_address_displaces_only_itself() {
        let lobby = Lobby::new(0);
        let enter = |last| lobby.enter(IpAddr::from([10, 0, 0, last]), 8, MonoTime::default());
        let mut seats = [1, 2, 2, 2, 2, 2, 3, 4, 5, 6, 7].map(enter);
        let kept = seats.each_mut().map(|seat| seat.ended.try_recv() == Err(TryRecvError::Empty));
        assert_eq!(kept, [true, false, false, false, true, true, true, true, true, true, true]);
        drop(seats);
        let guests = lobby.guests.lock();
        assert_eq!((guests.count, guests.seats.len(), guests.ranking.len()), (0, 0, 0));
    }
}
