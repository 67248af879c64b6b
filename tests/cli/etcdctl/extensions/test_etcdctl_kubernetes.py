"""`get --decode k8s`."""

from __future__ import annotations

import json
from base64 import b64encode

import pytest
import yaml

from tests.cli.etcdctl.ctl_runner import Etcdctl
from tests.proto.decoding.envelopes import METADATA, enveloped

POD = enveloped("v1", "Pod", (1, METADATA))


def test_a_get_shows_objects_in_each_format_that_can(ctl: Etcdctl) -> None:
    ctl("put", "/registry/a", stdin=POD)
    ctl("put", "/registry/b", "plain")
    ran = ctl("get", "/registry/", "--prefix", "--decode", "k8s")
    assert ran.text.startswith("# /registry/a\napiVersion: v1\nkind: Pod\nmetadata:\n  name: web\n")
    assert ran.text.endswith("---\n# /registry/b\n# not an object of Kubernetes\nplain\n")
    pod, plain = yaml.safe_load_all(ran.out)
    assert pod["metadata"]["labels"] == {"app": "web", "tier": ""}
    assert plain == "plain"
    for form, load in (("json", json.loads), ("yaml", yaml.safe_load)):
        answer = load(ctl("get", "/registry/", "--prefix", "--decode=k8s", "-w", form).out)
        assert [kv["key"] for kv in answer["kvs"]] == ["L3JlZ2lzdHJ5L2E=", "L3JlZ2lzdHJ5L2I="]
        assert answer["kvs"][0]["value"]["metadata"]["name"] == "web"
        assert answer["kvs"][1]["value"] == b64encode(b"plain").decode()
        assert answer["count"] == 2
    values = ctl("get", "/registry/a", "--decode=k8s", "--print-value-only").text
    assert values.startswith("apiVersion: v1\n")
    assert ctl("get", "/registry/a", "--decode=k8s", "--hex").text.startswith("# \\x2f\\x72")
    assert ctl("get", "nothing", "--decode=k8s").text == ""


def test_binary_keys_and_values_are_printed_as_text(ctl: Etcdctl) -> None:
    ctl("put", "a\nkind: Pod", stdin=b"\xff\x1b[31m")
    ran = ctl("get", "a", "--prefix", "--decode=k8s")
    assert ran.text == '# "a\\nkind: Pod"\n# not an object of Kubernetes\nbase64: /xtbMzFt\n'


@pytest.mark.parametrize(
    ("arguments", "code", "error"),
    [
        (["--decode=xml"], 4, 'unknown decoding "xml"; the only one is k8s'),
        (["--decode=k8s", "-w", "fields"], 4, "--decode is only for `--write-out=simple`, json and yaml"),
        (["--decode=k8s", "-w", "table"], 4, "--decode is only for `--write-out=simple`, json and yaml"),
    ],
)
def test_wrong_flags_for_decoding_are_refused(
    ctl: Etcdctl, arguments: list[str], code: int, error: str
) -> None:
    ran = ctl("get", "a", *arguments)
    assert (ran.code, ran.err.decode()) == (code, f"Error: {error}\n")
