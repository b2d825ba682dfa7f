//! Commands for a node that advertises another address than its own, as one behind a forwarded port does.

use std::net::TcpListener;

use crate::shell::BashSession;

const START: &str = "exec ottla server --listen 127.0.0.1:0";

#[test]
fn no_command_acts_on_the_cluster_at_an_advertised_address() {
    let other = BashSession::new("", START);
    other.check("echo kept | ottla produce orders -b $B", true, "");
    let folder = other.folder.path().display();
    other.check(&format!("ottla backup create {folder}/backup -b $B"), true, "");
    let state = "ottla apply --export --no-schemas -b $B; ottla config get --broker 1 -b $B; ottla consume orders --exit -b $B";
    let before = other.check(state, true, "kept");

    let advertised = other.node.address;
    let start = format!("{START} --set advertised.listeners=PLAINTEXT://{advertised}");
    let named = BashSession::new("printf 'topics:\\n  new: {}\\n' > cluster.yaml", &start);
    for line in [
        "echo stray | ottla produce orders -b $B".to_owned(),
        "ottla consume orders --exit -b $B".to_owned(),
        "ottla topic delete orders -b $B".to_owned(),
        "ottla kafka-topics $S --delete --topic orders".to_owned(),
        "ottla topic describe orders -b $B".to_owned(),
        "echo stray | ottla kafka-console-producer $S --topic orders".to_owned(),
        "ottla kafka-configs $S --broker 1 --alter --add-config log.retention.ms=1".to_owned(),
        "ottla apply cluster.yaml -b $B".to_owned(),
        format!("ottla mirror orders --prefix copy. --from {advertised} --to $B --exit"),
        "ottla backup create backup -b $B".to_owned(),
        "ottla lake orders --to lake --exit -b $B".to_owned(),
        "ottla queue work orders --exit -b $B -- true".to_owned(),
        format!("ottla backup restore {folder}/backup --topic orders --as restored -b $B"),
        "ottla cluster health -b $B".to_owned(),
    ] {
        let printed = named.check(&line, false, "advertised.listeners");
        for address in [named.node.address, advertised] {
            assert!(printed.contains(&address.to_string()), "{line}: {printed}");
        }
    }
    assert_eq!(other.check(state, true, ""), before);

    // The first `produce` has created the topic, at the address that it was given.
    let mirror = format!("ottla mirror orders --prefix copy. --from $B --to {advertised} --exit");
    named.check(&mirror, false, "advertised.listeners");
    other.check("echo \"<$(ottla consume copy.orders --exit -b $B)>\"", true, "<>");
}

#[test]
fn no_script_acts_on_the_cluster_at_a_controllers_advertised_address() {
    let other = start_with_controller(None);
    let named = start_with_controller(Some(&controller_address(&other)));
    let alter = |session| {
        let address = controller_address(session);
        format!(
            "ottla kafka-configs --bootstrap-controller {address} --broker-defaults --alter --add-config log.retention.ms=1234"
        )
    };
    let describe = "ottla kafka-configs $S --broker-defaults --describe";
    named.check(&alter(&named), false, "InconsistentClusterIdException");
    assert!(!other.check(describe, true, "").contains("1234"));
    other.check(&alter(&other), true, "Completed");
}

/// A single node with a controller listener, which it advertises at another address if one is given.
fn start_with_controller(advertised: Option<&str>) -> BashSession {
    let port = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
    let own = format!("127.0.0.1:{port}");
    let advertised = advertised.unwrap_or(&own);
    let settings = format!(
        "process.roles=broker,controller node.id=1 controller.listener.names=CONTROLLER controller.quorum.voters=1@{own} \
         listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://{own} advertised.listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://{advertised}"
    );
    BashSession::new("", &format!("exec ottla server --set {}", settings.replace(' ', " --set ")))
}

fn controller_address(session: &BashSession) -> String {
    let line = session.node.banner.lines().find(|line| line.contains("CONTROLLER"));
    line.and_then(|line| line.split_whitespace().last()).unwrap().to_owned()
}

#[test]
fn an_advertised_address_that_refuses_is_named_with_its_origin() {
    // Nothing listens at this port of 127.0.0.2, and no other test can take it.
    let reserved = TcpListener::bind("127.0.0.1:0").unwrap();
    let advertised = format!("127.0.0.2:{}", reserved.local_addr().unwrap().port());
    let start = format!("{START} --set advertised.listeners=PLAINTEXT://{advertised}");
    let named = BashSession::new("", &start);
    for line in [
        "ottla topic create orders --timeout 1 -b $B",
        "ottla cluster health -b $B",
        "echo lost | ottla kafka-console-producer $S --topic orders --request-timeout-ms 1000 --producer-property delivery.timeout.ms=3000",
    ] {
        let printed = named.check(line, false, "advertised.listeners");
        for address in [&named.node.address.to_string(), &advertised] {
            assert!(printed.contains(address), "{line}: {printed}");
        }
    }
}
