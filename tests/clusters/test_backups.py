"""`snapshot save` gives old data only if it is asked to, or if no member is known to have newer data."""

import json

from tests.clusters.programs import GO, OURS
from tests.clusters.proxies import State
from tests.server.archive.archive_tools import tool


def test_a_member_that_is_cut_off_is_refused_only_while_another_serves(start, tmp_path):
    def save(member, *flags, code=0):
        return tool(
            "etcdctl",
            f"--endpoints=127.0.0.1:{member.port}",
            "snapshot",
            "save",
            str(path),
            *flags,
            code=code,
        )

    def saved_keys():
        return json.loads(tool("etcdutl", "snapshot", "status", str(path), "-w", "json"))["totalKey"]

    cluster, path = start([OURS, GO, OURS], 3, proxied=True), tmp_path / "backup.db"
    cut_off, *others = cluster.members
    cluster.move_leader(others[1])
    others[1].client.put(b"old", b"")
    cluster.same_hashes()
    cluster.isolate(cut_off, State.STALLED)
    others[1].client.put(b"new", b"")

    assert "no quorum" not in save(others[0])
    assert saved_keys() == 2
    assert f"take it from http://127.0.0.1:{others[0].port}," in save(cut_off, code=5)
    assert saved_keys() == 2
    save(cut_off, "--consistency=s")
    assert saved_keys() == 1

    others[0].kill()
    assert "no quorum" in save(others[1], "--command-timeout=3s")
    assert saved_keys() == 2
