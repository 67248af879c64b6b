"""Decides when a member stops, once its pod has been told to.

An error from Kubernetes' API permits nothing: a restarting server refuses valid tokens too. But a pod that
was deleted by force, or with its account, never gets an answer again. It learns from DNS that it is gone.

A member that stays cut off from its peers is of no use to the quorum, and stops. That happens when a service
mesh's proxy ends before the member does. Only a new pod then brings the network back.
"""

import os
import time
from pathlib import Path

import kubernetes
import members
import rules
from kubernetes import NAMESPACE, POD
from log import logging_failure, say

# Deadlines order the pods, and have whole seconds. Several looks also outlast a change that is under way.
CLEAR_LOOKS = 3
CUT_OFF_SECONDS = 30.0  # outlasts what DNS has cached from before the pod's start
LAST_SECONDS = 10.0  # of the grace period, for the member's own shutdown
PROTECTS = os.environ["STEWARD_PROTECTS"] != "false"
OVERRIDE = Path("/tmp/stop-anyway")  # the operator's way out that needs no network in the pod


class Departure:
    def __init__(self) -> None:
        self._clear_looks = 0
        self._useful_at = time.monotonic()

    def is_due(self) -> bool:
        """Take one look. Call it about once a second."""
        with logging_failure("find out whether the quorum needs this member"):
            view = _protected_view()
            if view is None or not _is_needed(view):
                self._clear_looks += 1
                self._useful_at = time.monotonic()
                return self._clear_looks >= CLEAR_LOOKS
            self._clear_looks = 0
            return self._stays_cut_off(not rules.must_await_peers(view, POD) and members.is_cut_off())
        self._clear_looks = 0
        if not PROTECTS or OVERRIDE.exists():
            return True
        _say_why("Kubernetes does not tell whether the quorum needs it", f"exec {POD} -- touch {OVERRIDE}")
        with logging_failure("find out whether this member reaches its peers"):
            return self._stays_cut_off(members.has_lost_name() or members.is_cut_off())
        return False

    def _stays_cut_off(self, is_cut_off: bool) -> bool:
        """Note this look's result, and return whether the member has been cut off for long enough."""
        if not is_cut_off:
            self._useful_at = time.monotonic()
        elif time.monotonic() - self._useful_at > CUT_OFF_SECONDS:
            say("stopping, because the pod has lost its name or is cut off from its peers")
            return True
        return False


def _is_needed(view: rules.View) -> bool:
    if not (reason := _reason_to_stay(view)):
        return False
    _say_why(reason, f"delete pod {POD} --now")
    if POD in view.answering and (name := rules.next_to_update(view)):
        with logging_failure(f"update {name}"):
            kubernetes.delete_pod(name, view.pods[name].uid)
            say(f"updating {name} first, because it is down", "info")
    return True


def _say_why(reason: str, command: str) -> None:
    say(f"{POD} does not stop yet: {reason}. To stop it anyway: kubectl -n {NAMESPACE} {command}")


def _reason_to_stay(view: rules.View) -> str:
    if POD not in view.answering and members.is_ready():  # as when DNS fails, and all seem to be down
        return f"it serves, but {members.OWN_URL} does not answer"
    return rules.reason_to_stay(view, POD)


def _protected_view() -> rules.View | None:
    """Return None if the member is to stop whatever becomes of the quorum."""
    try:
        owner = kubernetes.stateful_set()
        if not owner.replicas or not owner.is_protected or kubernetes.is_namespace_deleted():
            return None
        pods = kubernetes.pods(owner)
    except kubernetes.Gone as error:
        say(f"stopping without regard to the quorum, because the release is gone: {error}")
        return None
    own = pods.get(POD)
    if own is None or own.uid != os.environ["STEWARD_POD_UID"]:  # it was deleted by force, or uninstalled
        return None
    # Without a deadline, a probe has failed or the node shuts down.
    if own.deadline is None or own.deadline - time.time() < LAST_SECONDS:
        return None
    return members.view(owner.replicas, pods)
