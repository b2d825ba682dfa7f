"""A network in which a node can be cut off: each node has a namespace on a bridge. The machine's own network stays unchanged."""
from __future__ import annotations

import contextlib

from tools import output

# The words before a command that may call `build`. Its namespaces end with it.
PRIVATE = ["unshare", "--net", "--mount", "sh", "-c", 'mkdir -p /run/netns && mount -t tmpfs none /run/netns && exec "$@"', "sh"]


def is_possible() -> bool:
    with contextlib.suppress(RuntimeError, OSError):
        output(*PRIVATE, "sh", "-c", "ip netns add n && ip link add hub type bridge && ip link add v type veth peer name e0 netns n")
        return True
    return False


def build(nodes: int) -> None:
    """Node i gets the namespace ni. This process and its clients reach all nodes."""
    if output("ip", "link", "show", "up"):
        raise RuntimeError("this process has no new network namespace of its own")
    ip("link set lo up", "link add hub type bridge", "link set hub up", f"addr add {host(254)}/24 dev hub")
    for node in range(1, nodes + 1):
        ip(f"netns add n{node}", f"link add v{node} type veth peer name e0 netns n{node}", f"link set v{node} master hub up",
           f"-n n{node} addr add {host(node)}/24 dev e0", f"-n n{node} link set e0 up", f"-n n{node} link set lo up")


def host(node: int) -> str:
    return f"10.77.0.{node}"


def entry(node: int) -> list[str]:
    """The words before a node's command. The process id stays that of the node."""
    return ["ip", "netns", "exec", f"n{node}"]


def unplug(node: int) -> None:
    ip(f"link set v{node} down")


def plug(node: int) -> None:
    ip(f"link set v{node} up")


def ip(*commands: str) -> None:
    for command in commands:
        output("ip", *command.split())
