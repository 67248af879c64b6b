"""Asks Kubernetes' API about this pod's StatefulSet. templates/steward.yaml grants the rights."""

import json
import os
import ssl
from collections.abc import Mapping
from contextlib import closing
from datetime import datetime
from http.client import HTTPSConnection
from pathlib import Path
from typing import Any, NamedTuple

from rules import Pod

POD = os.environ["ETCD_NAME"]
SET = POD.rpartition("-")[0]
NAMESPACE = os.environ["STEWARD_NAMESPACE"]
ACCOUNT = Path("/var/run/secrets/kubernetes.io/serviceaccount")
ANSWER_SECONDS = 10.0

_CORE = f"/api/v1/namespaces/{NAMESPACE}"
_RECORD = f"{_CORE}/configmaps/{SET}-founding"


class Gone(OSError):
    """Kubernetes says that the object does not exist, as after `helm uninstall`."""


class StatefulSet(NamedTuple):
    uid: str
    replicas: int
    is_protected: bool
    selector: str
    revision: str


class Record(NamedTuple):
    """What the stewards have noted about the cluster's founding. It outlasts the volumes."""

    entries: Mapping[str, str]
    version: str


def stateful_set() -> StatefulSet:
    found = _ask("GET", f"/apis/apps/v1/namespaces/{NAMESPACE}/statefulsets/{SET}")
    metadata, spec = found["metadata"], found["spec"]
    return StatefulSet(
        metadata["uid"],
        0 if "deletionTimestamp" in metadata else spec["replicas"],
        metadata.get("annotations", {}).get("pyetcd/protect-quorum") != "false",
        ",".join(map("=".join, spec["selector"]["matchLabels"].items())),
        found["status"].get("updateRevision", ""),
    )


def pods(owner: StatefulSet) -> dict[str, Pod]:
    """Leave out the pods of an uninstalled release that had the same name."""
    found = _ask("GET", f"{_CORE}/pods?labelSelector={owner.selector}")["items"]
    return {
        each["metadata"]["name"]: _pod(each["metadata"], each["status"], owner)
        for each in found
        if not _has_other_owner(each["metadata"], owner)
    }


def _has_other_owner(metadata: Any, owner: StatefulSet) -> bool:
    references = metadata.get("ownerReferences", ())
    return any(each.get("controller") and each["uid"] != owner.uid for each in references)


def _pod(metadata: Any, status: Any, owner: StatefulSet) -> Pod:
    deadline = metadata.get("deletionTimestamp")
    return Pod(
        metadata["uid"],
        any((each["type"], each["status"]) == ("Ready", "True") for each in status.get("conditions", ())),
        metadata["labels"].get("controller-revision-hash") != owner.revision,
        datetime.fromisoformat(deadline).timestamp() if deadline else None,
    )


def native_sidecars() -> list[str]:
    """Return the runtime's IDs of this pod's init containers. Those that still run are native sidecars.

    sweeper.sh calls this, during an upgrade also that of the former chart.
    """
    found = _ask("GET", f"{_CORE}/pods?fieldSelector=metadata.name={POD}")["items"]
    statuses = [each for pod in found for each in pod["status"].get("initContainerStatuses", ())]
    return [each["containerID"].partition("://")[2] for each in statuses if each.get("containerID")]


def delete_pod(name: str, uid: str) -> None:
    _ask("DELETE", f"{_CORE}/pods/{name}", {"preconditions": {"uid": uid}})


def is_namespace_deleted() -> bool:
    """Kubernetes then deletes the pods before their StatefulSet."""
    return "deletionTimestamp" in _ask("GET", _CORE)["metadata"]


def record() -> Record:
    found = _ask("GET", _RECORD)
    return Record(found.get("data", {}), found["metadata"]["resourceVersion"])


def add_to_record(entries: Mapping[str, str], version: str = "") -> None:
    """With `version`, fail if the record has changed since."""
    _ask("PATCH", _RECORD, {"data": entries, "metadata": {"resourceVersion": version} if version else {}})


def _ask(method: str, path: str, body: object = None) -> Any:
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    tls.load_verify_locations(ACCOUNT / "ca.crt")
    host, port = os.environ["KUBERNETES_SERVICE_HOST"], int(os.environ["KUBERNETES_SERVICE_PORT"])
    headers = {
        "Authorization": f"Bearer {(ACCOUNT / 'token').read_text().strip()}",
        "Content-Type": "application/merge-patch+json" if method == "PATCH" else "application/json",
        "User-Agent": "pyetcd-steward",
    }
    with closing(HTTPSConnection(host, port, timeout=ANSWER_SECONDS, context=tls)) as connection:
        connection.request(method, path, None if body is None else json.dumps(body), headers)
        answer = connection.getresponse()
        if answer.status >= 300:
            failure = Gone if answer.status == 404 and _names_object(answer.read(), path) else OSError
            raise failure(f"Kubernetes answers {method} {path} with {answer.status} {answer.reason}")
        return json.load(answer)


def _names_object(status: bytes, path: str) -> bool:
    """Whether a 404 is about the object itself. A proxy or a starting server may not know the route."""
    try:
        return path.endswith("/" + json.loads(status)["details"]["name"])
    except ValueError, LookupError, TypeError:
        return False
