//! Bound ports, and connections that wait to be accepted.

use std::collections::{BTreeMap, VecDeque};
use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr};
use std::task::Waker;

use super::{MachineId, PipeId};

/// First port used for port 0 and for outgoing connections.
const FIRST_FREE_PORT: u16 = 32_768;
/// The maximum number of connections that wait to be accepted, as on a real machine.
const BACKLOG: usize = 4096;

/// A connection as the listener gets it.
pub(in crate::sim) struct Arrival {
    pub(in crate::sim) reads: PipeId,
    pub(in crate::sim) writes: PipeId,
    pub(in crate::sim) local: SocketAddr,
    pub(in crate::sim) peer: SocketAddr,
}

struct BoundSocket {
    address: SocketAddr,
    arrivals: VecDeque<Arrival>,
    waker: Option<Waker>,
}

/// All listening sockets, by machine and port.
#[derive(Default)]
pub(in crate::sim) struct Listeners {
    bound: BTreeMap<(MachineId, u16), Vec<BoundSocket>>,
    ports: BTreeMap<MachineId, u16>,
}

impl Listeners {
    pub(in crate::sim) fn bind(
        &mut self,
        node: MachineId,
        address: SocketAddr,
    ) -> io::Result<SocketAddr> {
        let mut address = address;
        if address.port() == 0 {
            address.set_port(self.free_port(node));
        }
        let bound = self.bound.entry((node, address.port())).or_default();
        let clash = |other: &BoundSocket| {
            let own = address.ip();
            let other = other.address.ip();
            own == other || own.is_unspecified() || other.is_unspecified()
        };
        if bound.iter().any(clash) {
            return Err(ErrorKind::AddrInUse.into());
        }
        bound.push(BoundSocket { address, arrivals: VecDeque::new(), waker: None });
        Ok(address)
    }

    /// A port without a listener.
    pub(in crate::sim) fn free_port(&mut self, node: MachineId) -> u16 {
        let next = self.ports.entry(node).or_insert(FIRST_FREE_PORT);
        loop {
            let port = *next;
            *next = port.checked_add(1).unwrap_or(FIRST_FREE_PORT);
            if self.bound.get(&(node, port)).is_none_or(Vec::is_empty) {
                return port;
            }
        }
    }

    /// Whether a connection to this address would be accepted.
    pub(in crate::sim) fn is_open(&mut self, node: MachineId, address: SocketAddr) -> bool {
        self.reached(node, address).is_some_and(|bound| bound.arrivals.len() < BACKLOG)
    }

    /// Adds a connection to the listener's queue; check [`Listeners::is_open`] first.
    pub(in crate::sim) fn arrive(&mut self, node: MachineId, arrival: Arrival) {
        if let Some(bound) = self.reached(node, arrival.local) {
            bound.arrivals.push_back(arrival);
            if let Some(waker) = bound.waker.take() {
                waker.wake();
            }
        }
    }

    /// Returns the next connection. If there is none, `waker` is woken when one arrives. An error
    /// if the socket is closed.
    pub(in crate::sim) fn accept(
        &mut self,
        node: MachineId,
        address: SocketAddr,
        waker: &Waker,
    ) -> io::Result<Option<Arrival>> {
        let bound = self.exact(node, address).ok_or(ErrorKind::NotConnected)?;
        let arrival = bound.arrivals.pop_front();
        if arrival.is_none() {
            bound.waker = Some(waker.clone());
        }
        Ok(arrival)
    }

    /// Stops listening. Returns connections that were not accepted; the caller must reset them.
    pub(in crate::sim) fn unbind(&mut self, node: MachineId, address: SocketAddr) -> Vec<Arrival> {
        let Some(bound) = self.bound.get_mut(&(node, address.port())) else { return Vec::new() };
        let mut arrivals = Vec::new();
        bound.retain_mut(|bound| {
            if bound.address == address {
                arrivals.extend(bound.arrivals.drain(..));
            }
            bound.address != address
        });
        arrivals
    }

    pub(super) fn remove_node(&mut self, node: MachineId) {
        self.bound.retain(|(own, _), _| *own != node);
    }

    fn exact(&mut self, node: MachineId, address: SocketAddr) -> Option<&mut BoundSocket> {
        let bound = self.bound.get_mut(&(node, address.port()))?;
        bound.iter_mut().find(|bound| bound.address == address)
    }

    fn reached(&mut self, node: MachineId, address: SocketAddr) -> Option<&mut BoundSocket> {
        let bound = self.bound.get_mut(&(node, address.port()))?;
        bound.iter_mut().find(|bound| answers(bound.address.ip(), address.ip()))
    }
}

fn answers(bound: IpAddr, target: IpAddr) -> bool {
    bound == target || bound.is_unspecified()
}
