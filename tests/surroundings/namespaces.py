"""Runs a test's function in network, mount and process namespaces of its own, and builds a network there.

The namespaces have no route to the outside, and all their processes end with the function.
"""

import importlib
import os
import pickle
import subprocess
import sys
from pathlib import Path

from tests.support.missing import missing, need_program

UNSHARE = ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
SECONDS = 300
PREFIXES = {4: "192.0.2.", 6: "2001:db8::"}
SILENT = 99  # the number of a host that drops every packet


def run_isolated(function, directory, *arguments, seconds=SECONDS):
    """Call `function(directory, *arguments)` in new namespaces, and fail with its output if it raises."""
    need_program("ip", "iproute2")
    if subprocess.run([*UNSHARE, "sh", "-c", "ip link add type bridge && ip link add type veth"]).returncode:
        missing("root", "network namespaces need root")
    command = [*UNSHARE, sys.executable, "-m", __name__, function.__module__, function.__name__]
    variables = {name: value for name, value in os.environ.items() if not name.upper().endswith("_PROXY")}
    given = pickle.dumps((directory, *arguments))
    ran = subprocess.run(
        command, input=given, cwd=directory, env=variables, capture_output=True, timeout=seconds
    )
    assert ran.returncode == 0, ran.stderr.decode()[-6000:]


def shell(script):
    subprocess.run(["sh", "-ec", script], check=True)


def address(family, number):
    return f"{PREFIXES[family]}{number}"


def name_host(name, addresses):
    with Path("hosts").open("a") as hosts:
        hosts.writelines(f"{each} {name}\n" for each in addresses)


def make_lan(families):
    """Create the bridge `lan`, on which this process is host 1, and where the host SILENT answers nothing."""
    shell(f"ip link add lan address 02:00:00:00:00:01 type bridge; {_configuration(families, 1)}")
    add_host([], SILENT)  # a bridge without a port is down


def add_host(families, number):
    """Connect a new network namespace to the bridge. Return the words that run a command in it."""
    enter = ["nsenter", f"--net=/run/netns/{number}"]
    shell(
        f"ip netns add {number}; ip link add to{number} up master lan type veth peer name lan netns {number}"
    )
    subprocess.run([*enter, "sh", "-ec", _configuration(families, number)], check=True)
    return enter


def _configuration(families, number):
    """Return the commands that give the interface `lan` its addresses."""
    steps = ["ip link set lo up", "ip link set lan up"]
    if 4 in families:
        steps.append(f"ip address add {address(4, number)}/24 dev lan")
    if 6 in families:
        steps.append(f"ip address add {address(6, number)}/64 dev lan nodad")
        steps.append(f"ip address add fe80::{number}/64 dev lan nodad")
    else:
        steps.append("echo 1 > /proc/sys/net/ipv6/conf/all/disable_ipv6")
    for family in families:
        steps.append(f"ip neighbour add {address(family, SILENT)} lladdr 02:00:00:00:00:99 dev lan")
    return "; ".join(steps)


if __name__ == "__main__":
    name_host("localhost", ["127.0.0.1", "::1"])
    shell("mount --bind hosts /etc/hosts; mount --bind /dev/null /etc/resolv.conf")
    shell("mount -t tmpfs run /run; ip link set lo up")
    module = importlib.import_module(sys.argv[1])
    getattr(module, sys.argv[2])(*pickle.load(sys.stdin.buffer))
