//! Tests how a listener binds its IPv4 and IPv6 addresses.

use std::future::Future;

use ottla_config::{Advertised, SecurityProtocol};
use ottla_env::os::{OsEnv, run};
use ottla_env::sim::Sim;

use super::*;

fn listener(name: &str, host: &str, port: u16) -> NodeListener {
    NodeListener {
        name: name.to_owned(),
        host: host.to_owned(),
        port,
        protocol: SecurityProtocol::Plaintext,
        advertised: Advertised::Auto,
        is_controller: false,
    }
}

const V4: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);
const V6: IpAddr = IpAddr::V6(Ipv6Addr::LOCALHOST);

/// Whether this machine has IPv6. Some machines that run the tests have none.
async fn has_ipv6(env: &OsEnv) -> bool {
    env.listen(SocketAddr::new(V6, 0)).await.is_ok()
}

fn on_os<F: Future<Output = ()>>(scenario: impl FnOnce(OsEnv) -> F) {
    run(Some(1), scenario).unwrap();
}

async fn bound(env: &OsEnv, host: &str) -> BoundListener<OsEnv> {
    let listener = listener("A", host, 0);
    bind(env, &listener, std::slice::from_ref(&listener)).await.unwrap()
}

async fn answers(env: &OsEnv, ip: IpAddr, port: u16) -> bool {
    env.connect(SocketAddr::new(ip, port)).await.is_ok()
}

/// Goal: clients reach `localhost` and unspecified hosts with IPv4 and IPv6 on the same port. A host that is an address
/// gets only that address.
#[test]
fn all_addresses_of_a_host_are_bound() {
    on_os(|env| async move {
        let expected = [
            ("localhost", "127.0.0.1", [true, true]),
            ("LOCALHOST", "127.0.0.1", [true, true]),
            ("", "0.0.0.0", [true, true]),
            ("0.0.0.0", "0.0.0.0", [true, true]),
            ("127.0.0.1", "127.0.0.1", [true, false]),
        ];
        let ipv6 = [("::", "::", [true, true]), ("::1", "::1", [false, true])];
        let has_ipv6 = has_ipv6(&env).await;
        let all = expected.into_iter().chain(ipv6.into_iter().filter(|_| has_ipv6));
        for (host, ip, [v4, v6]) in all {
            let bound = bound(&env, host).await;
            assert_eq!(bound.address.ip(), ip.parse::<IpAddr>().unwrap(), "{host}");
            let port = bound.address.port();
            assert_ne!(port, 0);
            let found = [answers(&env, V4, port).await, answers(&env, V6, port).await];
            assert_eq!(found, [v4, v6 && has_ipv6], "{host}");
        }
    });
}

/// Goal: if another program uses one of the addresses, the node binds the others. Two listeners with the same port get
/// IPv4 and IPv6.
#[test]
fn an_address_in_use_is_skipped() {
    on_os(|env| async move {
        if !has_ipv6(&env).await {
            return;
        }
        let other = env.listen(SocketAddr::new(V6, 0)).await.unwrap();
        let port = other.local_addr().unwrap().port();
        let own = listener("A", "localhost", port);
        let bound = bind(&env, &own, std::slice::from_ref(&own)).await.unwrap();
        assert_eq!((bound.address, bound.sockets.len()), (SocketAddr::new(V4, port), 1));
        drop((bound, other));
        let taken = env.listen(SocketAddr::new(V4, port)).await.unwrap();
        let refused = bind(&env, &own, std::slice::from_ref(&own)).await.err().unwrap();
        assert_eq!(refused.kind(), ErrorKind::AddrInUse);
        drop(taken);
        let all = [listener("A", "", port), listener("B", "::1", port)];
        let first = bind(&env, &all[0], &all).await.unwrap();
        let second = bind(&env, &all[1], &all).await.unwrap();
        assert_eq!((first.sockets.len(), second.sockets.len()), (1, 1));
        assert_eq!(second.address, SocketAddr::new(V6, port));
    });
}

/// Goal: a machine without IPv6 binds IPv4 addresses, even if the host is `[::]`.
#[test]
fn a_machine_without_ipv6_uses_ipv4() {
    let sim = Sim::new(1);
    let env = sim.node("n");
    sim.block_on(async {
        for (host, ip) in [("localhost", "127.0.0.1"), ("", "0.0.0.0"), ("::", "0.0.0.0")] {
            let own = listener("A", host, 0);
            let bound = bind(&env, &own, std::slice::from_ref(&own)).await.unwrap();
            assert_eq!(bound.sockets.len(), 1, "{host}");
            assert_eq!(bound.address.ip(), ip.parse::<IpAddr>().unwrap(), "{host}");
        }
        let named = listener("A", "n", 7);
        let bound = bind(&env, &named, std::slice::from_ref(&named)).await.unwrap();
        assert_eq!(bound.address, SocketAddr::new(env.ip(), 7));
    });
}
