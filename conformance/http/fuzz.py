"""Lets schemathesis send requests that it makes from the OpenAPI document. No answer may have a status of 500 or more.

usage: fuzz.py [EXAMPLES_FOR_EACH_ROUTE] [SEED]
"""

import json
import pathlib
import subprocess
import sys
import tempfile
import urllib.request

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "harness/python"))
from harness import CLUSTER_ID, Node, free_addresses

SETTINGS = {
    "ottla.cluster.id": CLUSTER_ID,
    "group.initial.rebalance.delay.ms": 0,
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
    "ottla.http.anonymous.enable": "true",
}
# Random names would end at 404. The second run has these, and leaves out the routes that would remove them.
KNOWN = {"cluster": CLUSTER_ID, "topic": "t", "group": "g", "instance": "i", "partition": "0", "subject": "t-value"}
REMOVING = r"^DELETE .*(\{topic\}|\{instance\}|\{subject\})$"
# From this many examples on, it also tries the limits of every field, which takes longer than a few examples.
THOROUGH = 20
CHECKS = "not_a_server_error,content_type_conformance,response_schema_conformance"


def post(url: str, body: object) -> None:
    request = urllib.request.Request(url, json.dumps(body).encode(), {"Content-Type": "application/vnd.kafka.json.v2+json"})
    urllib.request.urlopen(request, timeout=60).close()


def fuzz(folder: pathlib.Path, known: dict[str, str], examples: str, seed: str) -> int:
    address = free_addresses(1)[0]
    url = f"http://{address}"
    with Node(folder, {**SETTINGS, "ottla.http.listen": address}).start() as node:
        post(f"{url}/topics/t", {"records": [{"value": 1}]})
        post(f"{url}/consumers/g", {"name": "i"})
        post(f"{url}/subjects/t-value/versions", {"schema": '"int"'})
        # An event stream has no end, so its route gets no topic that exists.
        lines = ["[parameters]", '"query.timeout" = 1', *(f'"path.{name}" = "{value}"' for name, value in known.items())]
        if known:
            lines += ["[[operations]]", 'include-path-regex = "/events$"', "enabled = false"]
            lines += ["[[operations]]", f"include-name-regex = '{REMOVING}'", "enabled = false"]
        else:
            lines += ["[[operations]]", 'include-path-regex = "/events$"', 'parameters = { "path.topic" = "none" }']
        (folder / "schemathesis.toml").write_text("\n".join(lines))
        command = [str(pathlib.Path(sys.executable).parent / "schemathesis"), "run", f"{url}/openapi.json", f"--checks={CHECKS}"]
        command += [f"--max-examples={examples}", f"--seed={seed}", "--request-timeout=60", "--suppress-health-check=all"]
        command += ["--phases=coverage,fuzzing" if known and int(examples) >= THOROUGH else "--phases=fuzzing"]
        code = subprocess.run(command, cwd=folder, check=False, timeout=3600).returncode
        if not node.alive():
            print("not ok: the node has ended\n" + "".join(node.log[-20:]))
            return 1
        return code


def main() -> int:
    examples, seed = [*sys.argv[1:], *["20", "1"][len(sys.argv) - 1 :]]
    with tempfile.TemporaryDirectory() as folder:
        return max(fuzz(pathlib.Path(folder, str(len(known))), known, examples, seed) for known in ({}, KNOWN))


if __name__ == "__main__":
    sys.exit(main())
