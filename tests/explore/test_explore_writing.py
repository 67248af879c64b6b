"""Guarded writes, import and export, on pyetcd and Go etcd."""

from __future__ import annotations

import pytest

from pyetcd import explore
from pyetcd.client.blocking.client import Client
from pyetcd.explore import Change, Conflict, Refused, finish
from tests.explore.explore_data import CONFIG_MAP, contents, fill


def compared(client: Client, items: dict[bytes, bytes]) -> list[Change]:
    return [change for step in explore.compare(client, items) for change in step.result]


def test_saving_keeps_the_lease_unless_a_ttl_is_given(client: Client) -> None:
    revision = explore.save(client, b"k", b"1", mod_revision=0, ttl=600)
    revision = explore.save(client, b"k", b"2", mod_revision=revision)
    assert client.leases.info(client.get("k").lease).granted_ttl == 600
    revision = explore.save(client, b"k", b"3", mod_revision=revision, ttl=0)
    assert client.get("k").lease == 0
    explore.delete(client, b"k", mod_revision=revision)
    assert contents(client) == {}


def test_a_write_at_the_last_moment_is_not_lost(client: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    revision, leases, real = client.put("k", "original").revision, set(client.leases.ids()), Client.txn
    monkeypatch.setattr(Client, "txn", lambda *args: client.put("k", "theirs") and real(*args))
    with pytest.raises(Conflict) as raised:
        explore.save(client, b"k", b"mine", mod_revision=revision, ttl=600)
    assert (raised.value.original.value, raised.value.current.value) == (b"original", b"theirs")
    with pytest.raises(Conflict):
        explore.delete(client, b"k", mod_revision=raised.value.current.mod_revision)
    assert (contents(client), set(client.leases.ids())) == ({b"k": b"theirs"}, leases)


def test_a_prefix_is_deleted_only_as_it_was_counted(client: Client) -> None:
    revision = fill(client, {b"a/1": b"", b"b": b""})
    client.put("a/2", "")
    with pytest.raises(Refused, match="nothing was deleted"):
        finish(explore.delete_prefix(client, b"a/", revision=revision))
    assert finish(explore.delete_prefix(client, b"a/", revision=explore.count_keys(client).revision)) == 2
    assert contents(client) == {b"b": b""}


@pytest.mark.parametrize("value", [CONFIG_MAP, b'{"apiVersion":"x/v1","kind":"Thing"}'], ids=["core", "json"])
def test_kubernetes_objects_are_read_only(client: Client, value: bytes) -> None:
    key = b"/registry/x"
    revision = fill(client, {key: value})
    for attempt in (
        lambda: explore.save(client, key, b"", mod_revision=revision),
        lambda: explore.save(client, b"/registry/copy", value, mod_revision=0),
        lambda: explore.delete(client, key, mod_revision=revision),
        lambda: finish(explore.delete_prefix(client, b"", revision=revision)),
        lambda: finish(explore.write(client, compared(client, {b"/a": b"", key: b""}))),
    ):
        with pytest.raises(Refused, match="Kubernetes"):
            attempt()
    assert contents(client) == {key: value}


def test_an_import_keeps_leases_and_skips_what_changed_after_the_comparison(client: Client) -> None:
    items = {b"%03d" % number: b"new" for number in range(300)}
    client.put("000", "new")
    client.put("001", "old", ttl=600)
    changes = compared(client, items)
    assert [change.action for change in changes[:3]] == ["same", "update", "create"]
    client.put("200", "theirs")
    written = finish(explore.write(client, changes))
    assert (written.count, written.conflicts) == (298, [b"200"])
    assert contents(client) == items | {b"200": b"theirs"}
    assert client.get("001").lease


def test_a_value_that_is_too_large_is_named(client: Client) -> None:
    with pytest.raises(Refused, match="big cannot be written"):
        finish(explore.write(client, compared(client, {b"big": bytes(1_700_000)})))


def test_a_value_that_leaves_no_room_for_its_guard_is_refused(client: Client) -> None:
    key, value = b"k" * 1000, bytes((1536 << 10) - 1500)  # a request has room for the key only once
    with pytest.raises(Refused, match="--max-request-bytes"):
        finish(explore.write(client, compared(client, {key: value})))
    assert contents(client) == {}
    client.put(key, value)


@pytest.mark.parametrize("format", explore.FORMATS)
def test_an_export_has_one_revision_and_is_read_back_unchanged(client: Client, format: str) -> None:
    texts = ["", "null", "~", "no", "1.10", " a #b ", "a\n\n", "a...\n", "'\"\\n$", "é\x1a\u2028"]
    texts += [] if format == "env" else ["a\r\nb", "'\"\\n$x`"]
    items = {b"k/%d" % number: text.encode() for number, text in enumerate(texts)} | {b"kvs": b"[]"}
    fill(client, items)
    work = explore.export(client, b"", format)
    first = next(work).result
    client.put(b"z\xff", b"\xff")
    data = first + b"".join(step.result for step in work)
    assert explore.parse_import(data) == explore.Imported(format, items)
    binary = (step.result for step in explore.export(client, b"z", format))
    if format == "etcd":
        assert explore.parse_import(b"".join(binary)).items == {b"z\xff": b"\xff"}
    else:
        with pytest.raises(Refused, match="not text"):
            list(binary)


@pytest.mark.parametrize("format", ["etcd", "json", "yaml"])
@pytest.mark.parametrize("key", [b"/a/", b"/a/b=c", b"/a//*"])
def test_any_first_name_is_read_back_after_stripping(client: Client, format: str, key: bytes) -> None:
    client.put(key, "v")
    data = b"".join(step.result for step in explore.export(client, b"/a/", format, strip_prefix=True))
    assert explore.parse_import(data, prefix=b"/a/").items == {key: b"v"}


def test_an_export_warns_of_what_an_import_will_refuse(client: Client) -> None:
    fill(client, {b"/registry/x": CONFIG_MAP, b"/registry/y": CONFIG_MAP})
    report = explore.ExportReport()
    finish(explore.export(client, report=report))
    assert "Kubernetes objects, such as /registry/x and 1 more" in report.warnings[0]


def test_an_env_export_is_not_taken_for_yaml(client: Client) -> None:
    client.put("a:", "x: y")
    data = b"".join(step.result for step in explore.export(client, format="env"))
    assert explore.parse_import(data).items == {b"a:": b"x: y"}


def test_an_env_export_names_the_key_that_stripping_leaves_empty(client: Client) -> None:
    client.put("/a/", "v")
    with pytest.raises(Refused, match="/a/ has no name without the prefix"):
        finish(explore.export(client, b"/a/", "env", strip_prefix=True))
