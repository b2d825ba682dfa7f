"""TLS, logins and tokens of the real binary. All servers and clients use the loopback interface."""

import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "harness/python"))
