//! Tests the limits on the number of connections.

use std::collections::BTreeMap;
use std::future::Future;
use std::net::{IpAddr, Ipv4Addr};
use std::pin::pin;
use std::task::{Context, Waker};

use super::{ConnectionRefusal, Gate, GateLimits};

const HOME: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);
const AWAY: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 0, 0, 1));

fn limits(total: usize, per_ip: usize) -> GateLimits {
    GateLimits {
        total,
        per_ip,
        per_ip_overrides: BTreeMap::from([(AWAY, 1)]),
        per_listener: BTreeMap::from([("B".to_owned(), 1)]),
        exempts_nodes: false,
    }
}

/// Goal: an address gets no more connections than its limit, and a closed connection makes room for another.
#[test]
fn an_address_has_its_own_limit() {
    let gate = Gate::new(limits(10, 2), 100);
    let first = gate.enter(&"A".into(), HOME);
    assert!(first.is_ok());
    let second = gate.enter(&"A".into(), HOME);
    assert!(second.is_ok());
    assert!(gate.enter(&"A".into(), HOME).is_err());
    let away = gate.enter(&"A".into(), AWAY);
    assert!(away.is_ok());
    assert!(gate.enter(&"A".into(), AWAY).is_err(), "the override is lower");
    drop(first);
    assert!(gate.enter(&"A".into(), HOME).is_ok());
    assert_eq!(gate.count(), 2);
}

/// Goal: at `max.connections` the listener waits until a connection ends.
#[test]
fn the_listener_waits_for_room() {
    let gate = Gate::new(limits(1, 5), 100);
    let mut cx = Context::from_waker(Waker::noop());
    assert!(pin!(gate.has_room("A", false)).poll(&mut cx).is_ready());
    let pass = gate.enter(&"A".into(), HOME);
    let mut room = pin!(gate.has_room("A", false));
    assert!(room.as_mut().poll(&mut cx).is_pending());
    drop(pass);
    assert!(room.as_mut().poll(&mut cx).is_ready());
    assert!(pin!(gate.empty()).poll(&mut cx).is_ready());
}

/// Goal: connections without a free file descriptor are rejected, and the first of them is marked.
#[test]
fn the_process_has_its_own_limit() {
    let gate = Gate::new(limits(10, 10), 2);
    let passes = [gate.enter(&"A".into(), HOME), gate.enter(&"A".into(), HOME)];
    let refusals = [gate.enter(&"A".into(), HOME).err(), gate.enter(&"A".into(), HOME).err()];
    let rejected = |is_first| Some(ConnectionRefusal::Process { is_first });
    assert_eq!(refusals, [rejected(true), rejected(false)]);
    drop(passes);
    assert!(gate.enter(&"A".into(), HOME).is_ok());
}

#[test]
fn a_protected_listener_has_only_its_own_limit() {
    let gate = Gate::new(limits(1, 5), 100);
    let has_room =
        || pin!(gate.has_room("B", true)).poll(&mut Context::from_waker(Waker::noop())).is_ready();
    let _client = gate.enter(&"A".into(), HOME);
    assert!(has_room());
    let _broker = gate.enter(&"B".into(), HOME);
    assert!(!has_room());
}
