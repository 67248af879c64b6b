"""The rules that the process keeps, whatever the page does. These tests need no browser."""

from __future__ import annotations

import asyncio
import json
import re
import signal
import subprocess
import urllib.error
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from unittest import mock

import pytest

from pyetcd import Client
from pyetcd.tools.ui.actions import READS, WRITES
from pyetcd.tools.ui.server import BUG, PAGE, PageServer
from tests.clusters.cluster import until
from tests.clusters.programs import OURS
from tests.tools.ui.ui_harness import CONFIG_MAP, ETCDCTL, PATIENCE, SECONDS, Ui

SAVE = {"key": "k", "text": "v", "form": "text", "mod_revision": 0}


@pytest.fixture(scope="module")
def kind() -> str:
    return OURS


@pytest.fixture(scope="module")
def ui(flags: list[str]) -> Iterator[Ui]:
    with Ui(*flags, "--write") as running:
        yield running


def as_shown(ui: Ui, lease: int) -> dict[str, str]:
    """Return what names a lease with its present keys."""
    return {"id": f"{lease:x}", "digest": ui.result("lease", id=f"{lease:x}", with_keys=True)["digest"]}


def test_it_listens_on_loopback_only(ui: Ui) -> None:
    sockets = [
        line.split() for table in Path("/proc/net").glob("tcp*") for line in table.read_text().splitlines()
    ]
    listening = [local for _, local, _, state, *_ in sockets if state == "0A"]
    assert [each for each in listening if each.endswith(f":{ui.port:04X}")] == [f"0100007F:{ui.port:04X}"]


def test_only_the_code_opens_a_session_and_only_once(flags: list[str]) -> None:
    with Ui(*flags) as ui:
        codes = ("wrong", "é", ui.code, ui.code, "None")
        answers = [ui.request("POST", "/api/session", Authorization=f"Bearer {code}") for code in codes]
    assert [answer.status for answer in answers] == [401, 401, 200, 401, 401]


def test_every_action_needs_the_session(ui: Ui) -> None:
    for action in READS | WRITES:
        for token in None, f"Bearer {ui.code}", ui.token[:-1]:
            assert ui.request("POST", f"/api/{action}", "{}", Authorization=token).status == 401


def test_another_host_or_origin_is_refused(ui: Ui, root: Client) -> None:
    other = f"other.invalid:{ui.port}"
    origins = (None, "null", f"http://{other}", "http://127.0.0.1:1", f"{ui.origin}.invalid")
    for headers in {"Host": other, "Origin": f"http://{other}"}, *({"Origin": each} for each in origins):
        assert (
            ui.request("POST", "/api/save", json.dumps(SAVE), Authorization=ui.token, **headers).status == 403
        )
    assert ui.request("GET", "/", Host=other, Origin=None).status == 403
    assert ui.request("GET", "/", Origin=f"http://{other}").status == 403
    assert not root.exists("k")
    assert ui.act("save", **SAVE).lines[-1] == {"end": True}


@pytest.mark.parametrize("method", ["GET", "HEAD", "OPTIONS", "PUT"])
def test_only_post_runs_an_action(ui: Ui, root: Client, method: str) -> None:
    assert ui.request(method, "/api/save", json.dumps(SAVE), Authorization=ui.token).status == 405
    assert not root.exists("k")


def test_only_the_files_of_the_page_are_served_and_all_with_the_policy(ui: Ui) -> None:
    for path, status in ("/", 200), ("/views/key.js", 200), ("/../guard.py", 404), ("/views", 404):
        answer = ui.request("GET", path)
        assert answer.status == status
        policy = dict(rule.split(" ", 1) for rule in answer.headers["Content-Security-Policy"].split("; "))
        assert policy["default-src"] == policy["frame-ancestors"] == "'none'"
        assert set(policy.values()) == {"'none'", "'self'", "'script'"}


def test_the_page_is_small_and_names_no_other_site() -> None:
    content = b"".join(file.read_bytes() for file in PAGE.rglob("*.*"))
    assert len(content) < 500_000
    assert set(re.findall(rb"https?://[\w./]+", content)) == {b"http://www.w3.org/2000/svg"}


def test_without_write_the_process_refuses_all_but_these_reads(flags: list[str], root: Client) -> None:
    with Ui(*flags) as ui:
        allowed = [action for action in READS | WRITES if ui.act(action, **SAVE).status != 403]
        assert "--write" in ui.act("save", **SAVE).text
    assert " ".join(sorted(allowed)) == (
        "about accounts authors change_diff changes check compare compared_diff conflict convert count_keys "
        "deleted_keys export findings follow get history lease leases limits list_keys locks moments "
        "overview plan_revert plan_undo reports rights search show snapshot space tidy undo_choice undo_diff "
        "undo_rows who_may"
    )
    assert not root.exists("k")


def test_credentials_stay_in_the_process(ui: Ui, options: dict[str, str]) -> None:
    answers = [ui.request("GET", "/"), *map(ui.act, ("about", "rights", "accounts", "overview"))]
    sent = "".join(f"{answer.headers}{answer.text}" for answer in answers)
    assert options["endpoints"] in sent
    for secret in options["password"], options["key"], "-----BEGIN":
        assert secret not in sent
    assert not re.search(r"[A-Za-z]{16}\.\d+", sent), "this is the form of etcd's tokens"


def test_several_keys_are_deleted_only_as_typed_and_counted(ui: Ui, root: Client) -> None:
    lease = root.leases.grant(600)
    root.put("/a/1", "", lease=lease)
    counted = root.put("/a/2", "", lease=lease).revision
    assert "Type /a/" in ui.act("delete_prefix", prefix="/a/", revision=counted, typed="/a").text
    assert "Type all keys" in ui.act("delete_prefix", prefix="", revision=counted, typed="").text
    assert "has 2 keys" in ui.error("revoke_lease", **as_shown(ui, lease))
    root.put("/a/3", "")
    assert "error" in ui.act("delete_prefix", prefix="/a/", revision=counted, typed="/a/").lines[-1]
    assert root.count() == 3


def test_no_action_changes_a_kubernetes_object(ui: Ui, root: Client) -> None:
    lease = root.leases.grant(600)
    revision = root.put("k", CONFIG_MAP, lease=lease).revision
    planned = ui.act("plan_revert", prefix="k", revision=revision - 1).lines[-2]["result"]["result"]
    compared = ui.act("compare", name="", data="az12", format="env", prefix="", separator="/")  # k=v
    for answer in (
        ui.act("save", **SAVE | {"mod_revision": revision}),
        ui.act("delete", key="k", mod_revision=revision),
        ui.act("delete_prefix", prefix="k", revision=revision, typed="k"),
        ui.act("revoke_lease", **as_shown(ui, lease)),
        ui.act("undo", plan=planned["plan"], typed="k"),
        ui.act("write_compared", plan=compared.lines[0]["result"]["result"]["plan"], rows=[0]),
    ):
        assert "Kubernetes" in answer.lines[-1]["error"]
    assert root.get("k").mod_revision == revision


@pytest.mark.parametrize(
    ("body", "cause"),
    [
        ("", "Expecting value"),
        ("[]", "not list"),
        ("{}", "missing"),
        ('{"key": 1}', "key cannot be 1"),
        ('{"key": "k", "revision": -1}', "revision cannot be -1"),
        ('{"key": "k", "colour": 1}', "colour"),
    ],
)
def test_a_malformed_request_is_told_the_cause(ui: Ui, body: str, cause: str) -> None:
    assert cause in ui.request("POST", "/api/get", body, Authorization=ui.token).lines[0]["error"]


def test_the_tree_skips_a_top_level_that_has_only_the_slash(ui: Ui, root: Client) -> None:
    for key, expected in ("/a/b", ["/a/"]), ("z", ["/", "z"]):
        root.put(key, "")
        page = ui.act("list_keys", prefix="", separator="/", start="").lines[0]["result"]
        assert [entry["key"] for entry in page["entries"]] == expected


def test_it_opens_the_browser_and_quits_on_an_interrupt(flags: list[str], tmp_path: Path) -> None:
    program, opened = tmp_path / "browser", tmp_path / "opened"
    program.write_text(f'#!/bin/sh\nprintf %s "$1" > {opened}\n')
    program.chmod(0o755)
    with Ui(*flags, browser=program) as ui:
        until(lambda: opened.exists() and opened.read_text(), "the browser starts", SECONDS)
        assert ui.code not in opened.read_text(), "other users can see the arguments"
        page = Path(urllib.request.url2pathname(opened.read_text().removeprefix("file://")))
        assert f"url={ui.address}" in page.read_text()
        assert page.stat().st_mode & 0o777 == 0o600
        ui.process.send_signal(signal.SIGINT)
        assert ui.process.wait(SECONDS) == 0
        assert not page.exists()


def test_a_start_that_cannot_work_names_the_cause(flags: list[str], ui: Ui) -> None:
    for argument, cause in (
        ("--password=wrong", "authentication failed"),
        (f"--port={ui.port}", "already in use"),
        ("--port=70000", "--port must be between"),
        ("extra", "accepts no arguments"),
    ):
        command = [ETCDCTL, "ui", "--no-browser", *PATIENCE, *flags, argument]
        ended = subprocess.run(command, capture_output=True, text=True, timeout=SECONDS)
        assert ended.returncode != 0
        assert cause in ended.stderr


def test_a_bug_fails_only_its_request(capsys: pytest.CaptureFixture[str]) -> None:
    async def ask() -> None:
        server = PageServer(0, mock.Mock())
        server.start()
        page = server.address.partition("#")[0]
        fetch = urllib.request.build_opener(urllib.request.ProxyHandler({})).open
        broken = mock.patch.object(server, "_route", side_effect=KeyError("planted"))
        with broken, pytest.raises(urllib.error.HTTPError) as failure:
            await asyncio.to_thread(fetch, page, timeout=SECONDS)
        assert (failure.value.code, failure.value.read()) == (500, BUG.encode())
        assert (await asyncio.to_thread(fetch, page, timeout=SECONDS)).status == 200

    asyncio.run(ask())
    assert "KeyError: 'planted'" in capsys.readouterr().err
