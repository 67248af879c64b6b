"""Each word of a command line is used or refused."""

import re
from collections.abc import Iterator

import pytest

from pyetcd.cli import command
from pyetcd.cli.command import Command, Invocation
from pyetcd.cli.etcd import proxies
from pyetcd.cli.etcdctl import tree as etcdctl
from pyetcd.cli.etcdctl.commands import kv, txn, watch
from pyetcd.cli.etcdutl import tree as etcdutl
from pyetcd.cli.exits import Exit

ROOTS = {"etcdctl": etcdctl.root, "etcdutl": etcdutl.root, "etcd": proxies.root}
NO_ARGUMENT = re.compile(r"\[options\]|\(.*\)|--data-dir \{.*\}|-o <.*?>|\[--\].*")
OPEN_ENDED = re.compile(r"\.\.|^help |<buckets>")


def commands(parent: Command) -> Iterator[Command]:
    for each in parent.commands:
        yield each
        yield from commands(each)


def parsed(line: str) -> Invocation:
    program, *argv = line.split()
    return command.parse(*command.resolve(ROOTS[program](), argv), argv)


def refusal(line: str) -> str:
    with pytest.raises((Exit, command.ArgumentError)) as refused:
        parsed(line)
    return str(refused.value)


def test_every_command_takes_the_arguments_of_its_usage_line_and_refuses_one_more() -> None:
    for each in (each for root in ROOTS.values() for each in commands(root())):
        use = NO_ARGUMENT.sub("", each.use)
        if OPEN_ENDED.search(use):
            continue
        count = len(re.findall(r"<.*?>|\[.*?\]|\S+", use)) - 1 if each.run else 0
        flags = [f"--{flag.name}=1" for flag in each.flags if flag.required]
        line = " ".join([each.path, *flags, *["bash"] * count])
        if each.run:
            assert parsed(line).args == ["bash"] * count
        assert refusal(f"{line} bash"), line


@pytest.mark.parametrize(
    ("line", "remedy"),
    [
        ("etcdctl put motd closed until noon", "in quotes"),
        ("etcdctl endpoint health http://there:2379", "--endpoints"),
        ("etcdctl defrag http://there:2379", "--endpoints"),
        ("etcdctl member delete 1", 'unknown command "delete" for "etcdctl member"'),
        ("etcdctl del /app/cache --prev-kv true", "write --prev-kv=true"),
        ("etcdctl del --prefix False /app/", "write --prefix=false"),
        ("etcdctl elect name -l true", "write --listen=true"),
        ("etcdctl put key --hex true", "write --hex=true"),
        ("etcdutl snapshot restore --skip-hash-check true", "write --skip-hash-check=true"),
    ],
)
def test_a_refusal_names_the_remedy(line: str, remedy: str) -> None:
    assert remedy in refusal(line)


@pytest.mark.parametrize(
    ("line", "args"),
    [
        ("etcdctl put key true --prev-kv", ["key", "true"]),
        ("etcdctl put key --prev-kv=true false", ["key", "false"]),
        ("etcdctl put key --prev-kv -- true", ["key", "true"]),
        ("etcdctl put key --lease 1 true", ["key", "true"]),
        ("etcdctl --hex get true", ["true"]),
        ("etcdctl put key -- \u2013lease", ["key", "\u2013lease"]),
        ("etcdctl import --prefix=--diff --separator - --strip-prefix --other file", ["file"]),
        ("etcdctl make-mirror --prefix a --prefix a there", ["there"]),
        ("etcdctl lock name -- program --debug true", ["name", "program", "--debug", "true"]),
        ("etcdctl watch a b -- echo 1 2 3", ["a", "b", "echo", "1", "2", "3"]),
    ],
)
def test_other_words_stay_arguments(line: str, args: list[str]) -> None:
    assert parsed(line).args == args


def test_del_takes_no_word_after_a_switch_for_the_end_of_a_range() -> None:
    with pytest.raises(Exit, match="after --prev-kv would be the end of a range"):
        kv.delete_request(parsed("etcdctl del /app/cache --prev-kv 1"))
    assert kv.delete_request(parsed("etcdctl del a --range b")).values["range_end"] == b"b"


def test_the_lines_of_txn_and_an_interactive_watch_lose_no_word() -> None:
    with pytest.raises(Exit, match="too many arguments"):
        txn.parse_operation("put note closed until noon")
    with pytest.raises(Exit, match="malformed comparison"):
        txn.parse_compare('mod("a") > "0" && value("b") = "c"')
    with pytest.raises(Exit, match="takes no arguments"):
        watch.watch(parsed("etcdctl watch -i key"))
