"""Other programs read an export as it was meant."""

from __future__ import annotations

import json
import subprocess
from contextlib import suppress
from itertools import product
from pathlib import Path
from string import punctuation

import dotenv
import pytest
import yaml

from pyetcd import explore
from pyetcd.client.results import KeyValue
from pyetcd.explore.files.exporting import _Writer
from tests.support.conda_programs import pinned_program
from tests.support.counted_work import Work
from tests.support.missing import need_program

RUNES = ["", "'", '"', "\\", "$", "${a}", "`", "n", " ", "\n", "\r", "#", "é"]
TEXTS = {
    f"K{at}": text for at, text in enumerate(sorted({"".join(runes) for runes in product(RUNES, repeat=3)}))
}


def exported(format: str, texts: dict[str, str], page_keys: int = 256) -> tuple[bytes, list[str]]:
    report = explore.ExportReport()
    writer = _Writer(format, 1, b"", False, False, report)
    kvs = [KeyValue(key.encode(), text.encode(), 1, 1, 1, 0) for key, text in texts.items()]
    pieces = [writer.add(kvs[at : at + page_keys]) for at in range(0, len(kvs), page_keys)]
    return b"".join(pieces) + writer.finish(), report.warnings


def accepted_in_env(texts: dict[str, str]) -> dict[str, str]:
    accepted = {}
    for key, text in texts.items():
        with suppress(explore.Refused):
            exported("env", {key: text})
            accepted[key] = text
    return accepted


def test_a_shell_and_an_import_read_every_env_value() -> None:
    texts = accepted_in_env(TEXTS)
    data, _ = exported("env", texts)
    shell = subprocess.check_output(["sh"], input=b"set -a\n" + data + b"env -0").decode()
    assert dict(pair.split("=", 1) for pair in shell.split("\0")[:-1]).items() >= texts.items()
    assert explore.parse_import(data).items == {key.encode(): text.encode() for key, text in texts.items()}


def test_zsh_expands_nothing_after_a_dollar_sign() -> None:
    need_program("zsh", "zsh")
    texts = accepted_in_env({f"K{ord(rune)}": f"it's ${rune}a" for rune in punctuation})
    assert "it's $%a" in texts.values()
    shell = subprocess.check_output(["zsh", "-fa"], input=exported("env", texts)[0] + b"env -0").decode()
    assert dict(pair.split("=", 1) for pair in shell.split("\0")[:-1]).items() >= texts.items()


def test_dotenv_and_compose_read_every_env_value(tmp_path: Path) -> None:
    texts = accepted_in_env(TEXTS)
    assert {"$$n", "'n\"", "'$ ", "\\n\n", "\\\\n", "`n`"} < set(texts.values())
    (tmp_path / "app.env").write_bytes(exported("env", texts)[0])
    assert dotenv.dotenv_values(tmp_path / "app.env") == texts
    (tmp_path / "compose.yaml").write_text("{name: a, services: {a: {image: a, env_file: app.env}}}")
    shown = subprocess.check_output(
        [pinned_program("docker-compose"), "config", "--format=json"], cwd=tmp_path
    )
    read = json.loads(shown)["services"]["a"]["environment"]
    assert read == {key: text.replace("$", "$$") for key, text in texts.items()}  # as a Compose file has them


@pytest.mark.parametrize("text", ["it's $HOME", "Hello ${HOME}", "a\r\nb"])
def test_an_env_export_refuses_a_value_that_others_would_misread(text: str) -> None:
    with pytest.raises(explore.Refused, match="would misread the value of B;"):
        exported("env", {"A": "pa$$word", "B": text})


def test_yaml_is_read_back_and_takes_no_call_for_each_character() -> None:
    texts = TEXTS | {text: text for text in ("no", "1e3", "~", "<<", "...", "😀\n\n", "\x85", "k" * 200)}
    assert yaml.load(exported("yaml", texts)[0], yaml.CSafeLoader) == texts
    with (work := Work()).step():
        exported("yaml", {"k": "a b\n" * 10_000})
    assert work.calls < 1000


@pytest.mark.parametrize("format", explore.FORMATS)
@pytest.mark.parametrize("first", ["a", "a=b", "a:"])
def test_the_size_of_the_pages_does_not_change_a_file(format: str, first: str) -> None:
    odd = ("", "no", "1e3", "...", "\n...\n", "a\n", "a\n\n", "\n", " a\nb", "😀", "\x85", "k" * 200)
    texts = {first: "v"} | {f"{name}{at}{name}": text for name in odd for at, text in enumerate(odd)}
    if format == "env":
        texts = accepted_in_env(texts)
    assert exported(format, texts, 1) == exported(format, texts, 7) == exported(format, texts)
