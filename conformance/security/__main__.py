"""`python -m security [PART...]` starts the binary $OTTLA and prints one line `ok` or `not ok` per check.

The clients are those that `cargo xtask conformance` installs.
"""

import pathlib
import sys
import tempfile

from . import canaries, certificates, clients, logins, report, tokens
from .node import Node

PARTS = {"clients": clients.run, "certificates": certificates.run, "logins": logins.run, "tokens": tokens.run, "canaries": canaries.run}

with tempfile.TemporaryDirectory() as folder, Node(pathlib.Path(folder)).start() as node:
    for part in sys.argv[1:] or PARTS:
        PARTS[part](node)
sys.exit(bool(report.failures))
