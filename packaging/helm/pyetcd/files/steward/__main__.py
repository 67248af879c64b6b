"""The steward: a member's parent process. It runs the command in its arguments, which is etcd.

Helm, kubectl and Argo CD all end up starting and stopping pods, so that is where the quorum is protected:

* Before the start, it finds out whether the member founds a cluster or joins one (`starting`).
* While the member waits to join a cluster with users, it adds it as root (`growing`).
* While the member leads, it removes the members beyond the StatefulSet's replicas (`shrinking`).
* It passes SIGTERM on only when the quorum can spare the member (`stopping`).

`rules` decides, from what `kubernetes` and `members` have seen. A member with data starts and runs
without Kubernetes' API. The steward uses only pyetcd's public client, so the image may be of another version.
"""

import os
import signal
import subprocess
import sys
import threading
import time
from contextlib import suppress

import growing
import kubernetes
import members
import shrinking
import starting
from log import logging_failure, say
from stopping import Departure

IDLE_SECONDS = 5.0
POLL_SECONDS = 1.0
STOP_SECONDS = 30.0  # for the member's own shutdown
FILES_SECONDS = 0.2  # the member itself needs more than a second to miss its files
PASSED_SIGNALS = (signal.SIGINT, signal.SIGHUP, signal.SIGQUIT)


def main(command: list[str]) -> int:
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
    signal.pthread_sigmask(signal.SIG_UNBLOCK, {signal.SIGTERM})  # steward.sh has blocked it
    variables = starting.prepare()
    environment = os.environ | variables
    told_to_stop = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: told_to_stop.set())
    member = subprocess.Popen(command, env=environment)
    for passed in PASSED_SIGNALS:
        signal.signal(passed, lambda number, _: member.send_signal(number))
    # Threads inherit this mask. A signal that one of them took would not wake this one, which runs handlers.
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTERM, *PASSED_SIGNALS})
    peers = environment["ETCD_INITIAL_CLUSTER"]
    threading.Thread(target=attend, args=(member, peers, told_to_stop), daemon=True).start()
    if variables.get("ETCD_INITIAL_CLUSTER_STATE") == "new":
        threading.Thread(target=end_when_wiped, args=(member,), daemon=True).start()
    signal.pthread_sigmask(signal.SIG_SETMASK, mask)
    code = member.wait()
    if code == -signal.SIGTERM:  # how etcd ends a clean shutdown, unless it is process 1
        return 0
    return code if code >= 0 else 128 - code


def end_when_wiped(founder: subprocess.Popen[bytes]) -> None:
    """Its next start then decides anew whether it may found a cluster. The running process never would."""
    while not starting.has_data():
        time.sleep(FILES_SECONDS)
    while starting.has_data():
        time.sleep(FILES_SECONDS)
    say("restarting the member, because its data is gone")
    founder.kill()


def attend(member: subprocess.Popen[bytes], initial_cluster: str, told_to_stop: threading.Event) -> None:
    has_served = False
    while not told_to_stop.wait(IDLE_SECONDS if has_served else POLL_SECONDS):
        with logging_failure("record that the cluster has served"):
            has_served = has_served or members.is_ready()
            if has_served and "served" not in kubernetes.record().entries:
                kubernetes.add_to_record({"served": "true"})
        growing.step(initial_cluster)
        shrinking.step()
    departure = Departure()
    while not departure.is_due():
        shrinking.step()
        time.sleep(POLL_SECONDS)
    member.terminate()
    with suppress(subprocess.TimeoutExpired):
        member.wait(STOP_SECONDS)
    member.kill()


sys.exit(main(sys.argv[1:]))
