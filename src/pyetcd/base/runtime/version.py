"""The etcd versions that this server reports, and the platform that it runs on."""

import os
import sys

SERVER_VERSION = "3.7.5"
API_VERSION = "3.7"
MIN_CLUSTER_VERSION = "3.0.0"

PYTHON_VERSION = sys.version.split()[0]
IN_PLACE_OF_GO = f"none (CPython {PYTHON_VERSION})"
OS = os.uname().sysname.lower()
_MACHINE = os.uname().machine
PROCESSOR = {"x86_64": "amd64", "aarch64": "arm64"}.get(_MACHINE, _MACHINE)  # Go's names
