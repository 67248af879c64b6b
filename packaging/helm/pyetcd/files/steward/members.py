"""Asks the members on their peer ports, which they can always reach, and which need no password."""

import json
import os
import re
import socket
import ssl
from collections.abc import Iterable, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from typing import Any, NamedTuple
from urllib.parse import urlsplit

from kubernetes import NAMESPACE, POD, SET
from rules import Member, Pod, View

ANSWER_SECONDS = 5.0
STALL_SECONDS = 2.0
STALL_HEADERS = ("X-Pyetcd-Log-Stall-Seconds", "X-Pyetcd-Database-Stall-Seconds")
OWN_URL = os.environ["ETCD_INITIAL_ADVERTISE_PEER_URLS"].partition(",")[0]


class _Answer(NamedTuple):
    body: bytes
    stall_seconds: float


def urls_of(pods: Iterable[str]) -> dict[str, str]:
    return {pod: OWN_URL.replace(POD, pod, 1) for pod in pods}


def is_ready() -> bool:
    """Whether this pod's member is part of a quorum."""
    return _get(os.environ["STEWARD_PROBE_URL"], "/readyz") is not None


def is_waiting() -> bool:
    """Whether this pod's member has no data, and waits for the cluster to give it an ID."""
    return _get(OWN_URL, "/pyetcd/autopilot/", expected=HTTPStatus.GONE) is not None


def is_cut_off() -> bool:
    """Whether the member does not serve, and either it or all of its peers are out of reach."""
    if is_ready():
        return False
    return not lists({each.name: each.peer_url for each in listed_at(OWN_URL) if each.name != POD})


def has_lost_name() -> bool:
    """Whether DNS has dropped this pod's address."""
    host = urlsplit(os.environ["STEWARD_ENDPOINT"]).hostname
    try:
        own = _addresses(POD)  # the kubelet has put it in /etc/hosts
    except OSError:
        return False
    try:
        return own.isdisjoint(_addresses(f"{host}."))  # the dot bypasses that file
    except OSError as error:
        return error.errno == socket.EAI_NONAME


def _addresses(host: str) -> set[object]:
    return {address[0] for *_, address in socket.getaddrinfo(host, None)}


def listed_at(url: str) -> list[Member]:
    """Return the members that this peer knows, or none if it does not answer or has only begun to join."""
    answer = _get(url, "/members")
    return [_member(each) for each in json.loads(answer.body if answer else "null") or ()]


def is_stalled(url: str) -> bool:
    """Whether this peer waits for a disk. It may still be ready, but no write can count on it."""
    answer = _get(url, "/members?stalls")
    return answer is not None and answer.stall_seconds >= STALL_SECONDS


def lists(urls: Mapping[str, str]) -> dict[str, list[Member]]:
    """Return the list of each named peer that answers."""
    with ThreadPoolExecutor(len(urls) or 1) as threads:
        answers = zip(urls, threads.map(listed_at, urls.values()), strict=True)
    return {name: members for name, members in answers if members}


def view(replicas: int, pods: Mapping[str, Pod]) -> View:
    members = listed_at(OWN_URL) or next(iter(lists(urls_of(pods)).values()), [])
    urls = {each.name: each.peer_url for each in members}
    answering = {name for name in lists(urls) if name == POD or not is_stalled(urls[name])}
    return View(replicas, pods, members, answering)


def _member(fields: Any) -> Member:
    """A member that has never started has no name, so its URL tells its pod."""
    url = fields["peerURLs"][0]
    ours = re.match(rf"https?://({SET}-(\d+))\.[^.]+\.{NAMESPACE}\.", url)
    name, ordinal = (ours[1], int(ours[2])) if ours else (fields.get("name") or url, None)
    return Member(fields["id"], name, ordinal, url, fields.get("isLearner", False))


def _get(url: str, path: str, expected: HTTPStatus = HTTPStatus.OK) -> _Answer | None:
    try:
        with closing(_connection(url)) as connection:
            connection.request("GET", path)
            answer = connection.getresponse()
            stall_seconds = max(float(answer.getheader(name, "0")) for name in STALL_HEADERS)
            return _Answer(answer.read(), stall_seconds) if answer.status == expected else None
    except OSError, HTTPException:
        return None


def _connection(url: str) -> HTTPConnection:
    address = urlsplit(url).netloc
    if not url.startswith("https:"):
        return HTTPConnection(address, timeout=ANSWER_SECONDS)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    tls.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN  # as for members, the authority need not be a root
    tls.load_verify_locations("/run/etcd/peer/ca.crt")
    tls.load_cert_chain("/run/etcd/peer/tls.crt", "/run/etcd/peer/tls.key")
    return HTTPSConnection(address, timeout=ANSWER_SECONDS, context=tls)
