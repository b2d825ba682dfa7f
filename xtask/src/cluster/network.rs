//! The network of a cluster. Either each node has its own network namespace on a bridge, and can be disconnected, or
//! all nodes are on loopback, and cannot.

use std::process::Command;

/// The ports for nodes. They are below the system's ephemeral range, so that no client takes the port of a stopped node.
const PORTS: std::ops::Range<u16> = 20_000..23_000;
const CLIENT_PORT: u16 = 9_092;
const CONTROLLER_PORT: u16 = 9_093;
/// A MAC address that no interface has.
const NOBODY: &str = "02:00:00:00:77:77";
/// Environment variable that tells this task that it runs in its own namespace.
const INSIDE: &str = "OTTLA_XTASK_NETWORK";

/// How nodes reach each other.
pub(crate) enum TestNetwork {
    /// Ports on 127.0.0.1 for clients and for controllers, one pair for each node.
    Loopback(Vec<(u16, u16)>),
    /// Namespaces n1, n2, … on a bridge; node i is 10.77.0.i and this process 10.77.0.254.
    Namespaces,
}

impl TestNetwork {
    /// A network on loopback with free ports.
    pub(crate) fn loopback(nodes: u16) -> Result<TestNetwork, String> {
        let mut free = harness::free_ports(PORTS);
        let pair = |_| Some((free.next()?, free.next()?));
        let ports: Option<Vec<_>> = (0..nodes).map(pair).collect();
        ports.map(TestNetwork::Loopback).ok_or_else(|| format!("no free ports in {PORTS:?}"))
    }

    /// Creates the namespaces and connects them. Only inside [`enter`], so that the machine's own network stays
    /// unchanged.
    pub(crate) fn namespaces(nodes: u16) -> Result<TestNetwork, String> {
        ip("link set lo up")?;
        ip("link add hub type bridge")?;
        ip("link set hub up")?;
        ip("addr add 10.77.0.254/24 dev hub")?;
        for node in 1..=nodes {
            ip(&format!("netns add n{node}"))?;
            ip(&format!("link add v{node} type veth peer name e0 netns n{node}"))?;
            ip(&format!("link set v{node} master hub"))?;
            ip(&format!("link set v{node} up"))?;
            ip(&format!("-n n{node} addr add 10.77.0.{node}/24 dev e0"))?;
            ip(&format!("-n n{node} link set e0 up"))?;
            ip(&format!("-n n{node} link set lo up"))?;
        }
        Ok(TestNetwork::Namespaces)
    }

    pub(crate) fn can_be_cut(&self) -> bool {
        matches!(self, TestNetwork::Namespaces)
    }

    /// host:port of a node's listener for clients.
    pub(crate) fn address(&self, node: u16) -> String {
        match self {
            TestNetwork::Loopback(ports) => format!("127.0.0.1:{}", ports[usize::from(node) - 1].0),
            TestNetwork::Namespaces => format!("10.77.0.{node}:{CLIENT_PORT}"),
        }
    }

    /// host:port of a node's listener for controllers.
    pub(crate) fn controller(&self, node: u16) -> String {
        match self {
            TestNetwork::Loopback(ports) => format!("127.0.0.1:{}", ports[usize::from(node) - 1].1),
            TestNetwork::Namespaces => format!("10.77.0.{node}:{CONTROLLER_PORT}"),
        }
    }

    /// A command that runs in the node's namespace. Its process id is that of the program, not of a wrapper.
    pub(crate) fn command(&self, node: u16, program: &std::path::Path) -> Command {
        match self {
            TestNetwork::Loopback(_) => Command::new(program),
            TestNetwork::Namespaces => {
                let mut command = Command::new("ip");
                command.args(["netns", "exec", &format!("n{node}")]).arg(program);
                command
            }
        }
    }

    /// Disconnects the node from everybody.
    pub(crate) fn unplug(&self, node: u16) -> Result<(), String> {
        ip(&format!("link set v{node} down"))
    }

    /// Silently drops packets from `from` to `to`, by sending them to a MAC address that does not exist. Removing the route instead
    /// would give the sender an error.
    pub(crate) fn mute(&self, from: u16, to: u16) -> Result<(), String> {
        ip(&format!("-n n{from} neigh replace 10.77.0.{to} lladdr {NOBODY} nud permanent dev e0"))
    }

    /// Restores all connections.
    pub(crate) fn heal(&self, nodes: u16) -> Result<(), String> {
        if !self.can_be_cut() {
            return Ok(());
        }
        for node in 1..=nodes {
            ip(&format!("link set v{node} up"))?;
            for other in 1..=nodes {
                // Fails if the entry does not exist, which is usual.
                let _ = ip(&format!("-n n{node} neigh del 10.77.0.{other} dev e0"));
            }
        }
        Ok(())
    }
}

/// Whether this process runs in its own namespace.
pub(crate) fn is_inside() -> bool {
    std::env::var_os(INSIDE).is_some()
}

/// Runs this task again in a new namespace, which ends with the task. `None` if the machine does not allow it.
pub(crate) fn enter(args: &[String]) -> Option<Result<(), String>> {
    // Without root rights, a user may still be root in a new user namespace.
    let as_user = ["--map-root-user"];
    let flags = ["--net", "--mount", "--pid", "--mount-proc", "--kill-child"];
    let may = |more: &[&str]| {
        let probe = "mkdir -p /run/netns && mount -t tmpfs none /run/netns && ip netns add probe && \
             ip link add hub type bridge && ip link add v type veth peer name e0 netns probe";
        harness::output(Command::new("unshare").args(more).args(flags).args(["sh", "-c", probe]))
            .is_ok()
    };
    let more: &[&str] = match (may(&[]), may(&as_user)) {
        (true, _) => &[],
        (false, true) => &as_user,
        (false, false) => return None,
    };
    let program = std::env::current_exe().ok()?;
    // Mounts made later are visible to the nodes, but not to the rest of the machine.
    let script = "mount --make-rshared / && mkdir -p /run/netns && mount -t tmpfs none /run/netns && exec \"$@\"";
    let mut unshare = Command::new("unshare");
    unshare.args(more).args(flags).args(["sh", "-c", script, "sh"]);
    let status = unshare.arg(program).args(args).env(INSIDE, "1").status();
    Some(match status {
        Ok(status) if status.success() => Ok(()),
        Ok(_) => Err("the task failed in its network namespace; its error is above".to_string()),
        Err(error) => Err(format!("unshare: {error}")),
    })
}

fn ip(words: &str) -> Result<(), String> {
    harness::output(Command::new("ip").args(words.split(' '))).map(drop)
}
