"""Decides when a member stops, once its pod has been told to."""

import os
import time

import kubernetes
import members
import rules
from kubernetes import POD, STOP_SECONDS
from log import logging_failure, say

# Deadlines order the pods, and have whole seconds. Several looks also outlast a change that is under way.
CLEAR_LOOKS = 3


class Departure:
    def __init__(self) -> None:
        self._clear_looks = 0
        self._has_waited = False
        self._informed_at = time.monotonic()

    def is_due(self) -> bool:
        """Take one look. Call it about once a second."""
        with logging_failure("find out whether the quorum needs this member"):
            self._clear_looks = 0 if self._is_needed() else self._clear_looks + 1
            self._informed_at = time.monotonic()
            return self._clear_looks >= CLEAR_LOOKS
        # Without Kubernetes, only a member that was needed and still serves goes on waiting.
        if self._has_waited and members.is_ready():
            self._informed_at = time.monotonic()
        self._clear_looks = 0
        return time.monotonic() - self._informed_at > STOP_SECONDS

    def _is_needed(self) -> bool:
        view = _protected_view()
        if view is None or not (reason := _reason_to_stay(view)):
            return False
        self._has_waited = True
        say(f"{POD} does not stop yet: {reason}. To stop it anyway: kubectl delete pod {POD} --now")
        if POD in view.answering and (name := rules.next_to_update(view)):
            with logging_failure(f"update {name}"):
                kubernetes.delete_pod(name, view.pods[name].uid)
                say(f"updating {name} first, because it is down", "info")
        return True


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
        say(f"stopping without regard to the quorum, because the release seems to be gone: {error}")
        return None
    own = pods.get(POD)
    if own is None or own.uid != os.environ["STEWARD_POD_UID"]:  # it was deleted by force, or uninstalled
        return None
    # Without a deadline, a probe has failed or the node shuts down.
    if own.deadline is None or own.deadline - time.time() < STOP_SECONDS:
        return None
    return members.view(owner.replicas, pods)
