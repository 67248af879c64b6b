"""What the page's actions report and change, at pyetcd and at Go etcd. These tests need no browser."""

from __future__ import annotations

import base64
import json
from collections.abc import Iterator

import pytest

from pyetcd import Client, connect
from tests.explore.explore_data import fill
from tests.tools.ui.ui_harness import SECONDS, Ui


@pytest.fixture(scope="module")
def ui(flags: list[str]) -> Iterator[Ui]:
    with Ui(*flags, "--write") as running:
        yield running


def source(text: str, form: str) -> dict[str, object]:
    return {"text": text, "form": form, "crlf": False, "gap": None}


def test_the_undo_of_one_key_spares_the_keys_that_start_with_its_name(ui: Ui, root: Client) -> None:
    before = fill(root, {b"/app/db": b"old", b"/app/db/host": b"old"})
    fill(root, {b"/app/db": b"new", b"/app/db/host": b"new"} | {b"/app/db%d" % n: b"" for n in range(300)})
    plan = ui.result("plan_revert", prefix="/app/db", revision=before, one_key=True)["result"]
    assert plan["counts"] == {"update": 1}
    assert plan["command"] == f"etcdctl revert /app/db --to-revision {before} --one-key"
    ui.result("undo", plan=plan["plan"], typed="/app/db")
    assert (root.get("/app/db").text, root.get("/app/db/host").text, root.count()) == ("old", "new", 302)


@pytest.mark.parametrize("value", [b"a=1\r\nb=2\r\n", b'{"a":1}', "é\n".encode()])
def test_another_format_of_the_editor_has_the_same_bytes(ui: Ui, root: Client, value: bytes) -> None:
    revision = root.put("k", value).revision
    held = ui.result("get", key="k")["source"]
    for form in "text", "bytes", "text":
        held = ui.result("convert", source=held, form=form)
        revision = ui.result("save", key="k", mod_revision=revision, **held)
        assert (held["form"], root.get("k").value) == (form, value)


def test_only_the_choice_of_all_keys_grants_them(ui: Ui, root: Client) -> None:
    root.auth.add_role("wide")
    grant = {"role": "wide", "access": "read"}
    for scope in "prefix", "key", "range":
        assert "choose all keys" in ui.error("grant_permission", **grant, scope=scope, key="")
    assert "must come after" in ui.error("grant_permission", **grant, scope="range", key="b", end="a")
    assert "are literal" in ui.error("grant_permission", **grant, scope="key", key="/team/*/cfg")
    assert "not expanded" in ui.error("grant_permission", **grant, scope="prefix", key="/${TEAM}/")
    assert "not expanded" in ui.error("grant_permission", **grant, scope="range", key="/$TEAM/", end="\\x00")
    assert root.auth.permissions("wide") == []
    ui.result("grant_permission", **grant, scope="key", key=r"/team/\x2a")
    root.auth.revoke_permission("wide", "/team/*")
    ui.result("grant_permission", **grant, scope="all")
    assert root.auth.permissions("wide") == [("read", b"\0", b"\0")]
    root.auth.delete_role("wide")


def test_the_removal_of_root_is_refused_with_the_reason(ui: Ui) -> None:
    for error in (
        ui.error("delete_user", user="root"),
        ui.error("delete_role", role="root"),
        ui.error("revoke_role", user="root", role="root"),
    ):
        assert error == "While authentication is on, the user root and its role root must stay."


def test_a_password_is_reported_as_set_only_if_it_works(
    ui: Ui, root: Client, options: dict[str, str]
) -> None:
    root.auth.add_user("certified", None)
    assert "certified cannot log in" in ui.error("change_password", user="certified", password="new")
    root.auth.delete_user("certified")
    assert "ends with a blank" in ui.error("change_password", user="ann", password="new ")
    assert "ends with a blank" in ui.error("add_user", user="bob", password="new ")
    assert ui.result("change_password", user="ann", password="new") is True
    with connect(**options | {"user": "ann", "password": "new"}, timeout=SECONDS) as ann:
        assert ann.count("/team/") == 0


def test_an_import_that_stops_has_reported_each_written_key(ui: Ui, root: Client) -> None:
    items = {f"a{number:03}": "" for number in range(300)} | {"b": "x" * 1_700_000, "c": ""}
    data = base64.b64encode(json.dumps(items).encode()).decode()
    compared = ui.result("compare", name="a.json", data=data, format=None, prefix="", separator="/")
    *_, last, end = ui.act("write_compared", plan=compared["result"]["plan"], rows=[*range(302)]).lines
    assert "b cannot be written" in end["error"]
    assert last["result"]["result"]["count"] == root.count() == 300


@pytest.mark.parametrize(("old", "new"), [("1.1", "1.10"), ("9007199254740992.0", "9007199254740993.0")])
def test_a_number_is_compared_by_its_spelling(ui: Ui, root: Client, old: str, new: str) -> None:
    original = f'{{"n":{old},"theirs":1,"yours":1}}'
    root.put("k", original)
    root.put("k", f'{{"n":{new},"theirs":2,"yours":1}}')
    yours = source(original.replace('"yours":1', '"yours":2'), "json")
    conflict = ui.result("conflict", key="k", original=source(original, "json"), yours=yours)
    assert conflict["merged"]["source"]["text"] == f'{{"n":{new},"theirs":2,"yours":2}}'
    for diff in conflict["theirs"], ui.result("history", key="k", before=0, limit=1)["diff"]:
        assert {f'-  "n": {old},', f'+  "n": {new},'} <= set(diff)


@pytest.mark.parametrize(
    ("names", "blocked"), [(("/db/users", "/db"), {"/db"}), (("/db", "/db/users"), set())]
)
def test_a_lock_waits_for_an_older_one_under_its_name(
    ui: Ui, root: Client, names: tuple[str, str], blocked: set[str]
) -> None:
    for name in names:
        lease = root.leases.grant(600)
        root.put(f"{name}/{lease:x}", "", lease=lease)
    queues = ui.result("locks")["result"]
    assert {each["name"]: (each["is_blocked"], each["waiting"]) for each in queues} == {
        name: (True, 1) if name in blocked else (False, 0) for name in names
    }


def test_a_deleted_key_is_found_behind_many_that_came_back(ui: Ui, root: Client) -> None:
    others = {b"/d/x%03d" % number: b"" for number in range(600)}
    fill(root, others | {b"/d/a": b""})
    revision = root.delete("/d/a").revision
    root.delete("/d/x", prefix=True)
    found = ui.result("deleted_keys", prefix="/d/")["result"]
    assert (len(found["keys"]), found["more"]) == (500, True)
    fill(root, others)
    found = ui.result("deleted_keys", prefix="/d/")["result"]
    assert (found["keys"], found["more"]) == ([{"key": "/d/a", "revision": revision}], False)


def test_a_key_is_found_as_the_tree_shows_it(ui: Ui, root: Client) -> None:
    fill(root, {b"bin\xff": b"", b"back\\slash": b"", b"other": b""})
    for text, key in (r"bin\xff",) * 2, (r"back\\slash",) * 2, (r"BACK\slash", r"back\\slash"):
        assert [each["key"] for each in ui.result("search", text=text, prefix="", start="")["result"]] == [
            key
        ]


def test_a_second_compaction_says_that_it_was_done(ui: Ui, root: Client) -> None:
    revision = root.put("k", "").revision
    assert [ui.result("compact", revision=revision) for _ in range(2)] == [True, False]


def test_a_lease_that_has_other_keys_than_were_shown_is_not_revoked(ui: Ui, root: Client) -> None:
    lease = root.leases.grant(600)
    root.put("shown", "", lease=lease)
    digest = ui.result("lease", id=f"{lease:x}", with_keys=True)["digest"]
    root.delete("shown")
    root.put("other", "", lease=lease)
    assert ui.result("revoke_lease", id=f"{lease:x}", digest=digest) is False
    assert root.exists("other")
