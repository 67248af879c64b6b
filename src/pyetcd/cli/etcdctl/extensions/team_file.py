"""Reads and prints the YAML file of `etcdctl apply`. docs/operations/teams.md describes it.

Every refusal names a line. Scalars keep their spelling, so `no` and `007` are names like any other. A
password is read from where the file says, and appears in no message.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from itertools import pairwise
from pathlib import Path
from typing import get_args

import yaml

from pyetcd.base.gotext import GoValueError, os_error
from pyetcd.base.prefix_slips import escaped, slip_in
from pyetcd.client.admin_results import Access
from pyetcd.config.sizes import parse_size
from pyetcd.explore import Accounts, Grant, Refused, Span, key_text, parse_key
from pyetcd.explore.access import ROOT
from pyetcd.explore.documents import LOADER, Name, Tree, parse_yaml, refusal
from pyetcd.explore.files.importing import text_of
from pyetcd.explore.spans import FIRST_KEY, NO_END
from pyetcd.net.passwords import flaw_of
from pyetcd.proto.limits import Kind, Limit, LimitError, decode

FILE_BYTES_MAX = 16 << 20
PASSWORD_BYTES_MAX = 72  # bcrypt's
_PASSWORD_FIELDS = ("password-file", "password-env", "no-password")
_KEY_FIELDS = ("prefix", "key", "from", "to")
_HIGH_BYTE = re.compile(r"(?<!\\)(?:\\\\)*\\x[89a-fA-F]")  # after a backslash that is not itself escaped
_UNITS = {"GiB": 1 << 30, "GB": 10**9, "MiB": 1 << 20, "MB": 10**6, "KiB": 1 << 10, "kB": 10**3}

Permissions = dict[Span, Access]  # a span without an end is a single key


@dataclass(frozen=True, slots=True)
class User:
    """With neither `password` nor `no_password`, the file leaves the user's password as it is."""

    roles: list[str]
    password: str | None = field(repr=False)
    no_password: bool


@dataclass(frozen=True, slots=True)
class Teams:
    """What a file asks for. A section that it lacks is None. Each name is a `Name`, which knows its line."""

    authentication: str | None  # the field's name, if it is true
    roles: dict[str, Permissions] | None
    users: dict[str, User] | None
    limits: dict[Limit, str] | None  # each with its field's name
    has_end: bool  # its last line is `...`, so it is not cut short


def read(data: bytes, directory: Path) -> Teams:
    """Parse a file, and read its passwords, whose paths begin at `directory`. Raises Refused."""
    if len(data) > FILE_BYTES_MAX:
        raise Refused(f"the file is larger than {FILE_BYTES_MAX >> 20} MiB")
    text = re.sub(r"\r\r?\n|\r", "\n", text_of(data))
    documents = [each for each in parse_yaml(text, with_lines=True) if each is not None]
    if len(documents) != 1:
        raise Refused(
            "the file has several documents; remove the lines `---`" if documents else "the file is empty"
        )
    _refuse_bytes_in_double_quotes(text)
    top = _Fields(Name.at(1, "the file"), documents[0], "authentication", "roles", "users", "limits")
    if "authentication" in top and not top.flag("authentication"):
        raise top.refusal("authentication", "apply never turns authentication off; remove this line")
    lines = [line.partition("#")[0].rstrip() for line in text.split("\n")]
    roles = {name: _permissions(name, tree) for name, tree in top.mapping("roles").items()}
    users = {name: _user(name, tree, directory) for name, tree in top.mapping("users").items()}
    return Teams(
        top.name("authentication") if "authentication" in top else None,
        roles if "roles" in top else None,
        users if "users" in top else None,
        _limits(top) if "limits" in top else None,
        has_end=next(filter(None, reversed(lines))) == "...",
    )


def _refuse_bytes_in_double_quotes(text: str) -> None:
    r"""Refuse a key such as "\xff", which YAML has turned into a character of two bytes."""
    if not _HIGH_BYTE.search(text):
        return
    scalars = (token for token in yaml.scan(text, LOADER) if isinstance(token, yaml.ScalarToken))
    for name, value in pairwise(scalars):
        assert value.start_mark, "a scanner marks each token"
        assert value.end_mark, "a scanner marks each token"
        written = text[value.start_mark.index : value.end_mark.index]
        if name.value in _KEY_FIELDS and value.style == '"' and _HIGH_BYTE.search(written):
            problem = r"in double quotes, \xNN is a character and no byte; use single quotes"
            raise Refused(f"line {value.start_mark.line + 1}: {problem}")


class _Fields:
    """A mapping that may have only the `known` fields. `owner` names it, and has its line."""

    def __init__(self, owner: str, tree: Tree, *known: str) -> None:
        self._trees = _mapping(owner, tree)
        for name in self._trees:
            if name not in known:
                raise refusal(name, f"unknown field {name!r}; the fields here are {', '.join(known)}")
        self._owner = next(iter(self._trees), owner)

    def __contains__(self, field: str) -> bool:
        return field in self._trees

    def name(self, field: str) -> str:
        """Return the field's name with its line, or the mapping's first if it is missing."""
        return next((name for name in self._trees if name == field), self._owner)

    def refusal(self, field: str, problem: str) -> Refused:
        return refusal(self.name(field), problem)

    def one_of(self, *fields: str) -> str:
        given = [name for name in self._trees if name in fields]
        if len(given) != 1:
            raise self.refusal(given[-1] if given else "", f"give exactly one of {', '.join(fields)}")
        return given[0]

    def text(self, field: str) -> str:
        tree = self._trees.get(field)
        if not isinstance(tree, str):
            raise self.refusal(field, f"{field} needs one value" if field in self else f"{field} is missing")
        return tree

    def key(self, field: str) -> bytes:
        """Return the bytes of a prefix, or of a key without an end. Refuse one that looks like a slip."""
        text = self.text(field)
        key = parse_key(text)
        if slip := slip_in(text):
            remedy = f"If the keys really look so, write {escaped(key)}"
            raise self.refusal(field, f"the {field} {key_text(key)} {slip}. {remedy}")
        return key

    def flag(self, field: str) -> bool:
        word = self.text(field).lower() if field in self else "false"
        if word not in ("true", "false"):
            raise self.refusal(field, f"{field} must be true or false")
        return word == "true"

    def mapping(self, field: str) -> dict[str, Tree]:
        return _mapping(self.name(field), self._trees.get(field))

    def items(self, field: str) -> list[Tree]:
        return _list(self.name(field), self._trees.get(field))


def _mapping(owner: str, tree: Tree) -> dict[str, Tree]:
    if tree is not None and not isinstance(tree, dict):
        raise refusal(owner, f"{owner} must hold entries such as `name: value`")
    for name in tree or ():
        if not name or name != name.strip():
            raise refusal(name, f"the name {name!r} is empty, or begins or ends with a space")
    return tree or {}


def _list(owner: str, tree: Tree) -> list[Tree]:
    if tree is not None and not isinstance(tree, list):
        raise refusal(owner, f"{owner} must hold a list, in brackets or with a dash before each item")
    return tree or []


def _permissions(role: str, tree: Tree) -> Permissions:
    if role == ROOT:
        raise refusal(role, "the role root is built in, and may do everything; remove it here")
    permissions: Permissions = {}
    for item in _list(role, tree):
        fields = _Fields(role, item, "access", *_KEY_FIELDS)
        access = next((each for each in get_args(Access) if each == fields.text("access")), None)
        if access is None:
            raise fields.refusal("access", "access must be read, write or readwrite")
        if permissions.setdefault(_span(fields), access) != access:
            raise fields.refusal("access", f"the role {role} has these keys already, with another access")
    return permissions


def _span(fields: _Fields) -> Span:
    form = fields.one_of("prefix", "key", "from")
    key = parse_key(fields.text(form)) if form == "from" and "to" in fields else fields.key(form)
    if "to" in fields and form != "from":
        raise fields.refusal("to", f"to goes with from, not with {form}")
    if form == "prefix":
        return Span.of_prefix(key)
    if form == "key":
        if not key:
            raise fields.refusal(form, "the key is empty")
        return Span(key, b"")
    span = Span(key or FIRST_KEY, parse_key(fields.text("to")) if "to" in fields else NO_END)
    if not span.holds(span.key):
        raise fields.refusal("to", "to must come after from")
    return span


def _user(name: str, tree: Tree, directory: Path) -> User:
    fields = _Fields(name, tree, "roles", *_PASSWORD_FIELDS)
    line = fields.name("roles")
    assert isinstance(line, Name), "the file is parsed with lines"
    roles = [Name.at(line.line, role) for role in fields.items("roles") if isinstance(role, str)]
    if len(roles) < len(fields.items("roles")):
        raise refusal(line, "roles must list only names")
    source = fields.one_of(*_PASSWORD_FIELDS) if any(each in fields for each in _PASSWORD_FIELDS) else ""
    password = None
    if source in ("password-file", "password-env"):
        place = fields.text(source)
        try:
            password = _password(directory / place if source == "password-file" else place)
        except Refused as error:
            raise refusal(source, f"the password of {name}: {error}") from None
    return User(list(dict.fromkeys(roles)), password, fields.flag("no-password"))


def _password(place: Path | str) -> str:
    """Return the one line of a file, or of a variable. A refusal omits the place, which may be a password."""
    if isinstance(place, Path):
        try:
            with place.open("rb") as file:
                data = file.read(FILE_BYTES_MAX)
        except (OSError, ValueError) as error:
            cause = os_error(error) if isinstance(error, OSError) else error
            raise Refused(f"cannot read its file: {cause}") from None
    elif not (data := os.fsencode(os.environ.get(place, ""))):
        raise Refused("its variable is not set, or empty")
    password = text_of(data).rstrip("\r\n")
    if flaw := flaw_of(password):
        raise Refused(f"it {flaw}")
    if len(password.encode()) > PASSWORD_BYTES_MAX:
        raise Refused(f"it has more than {PASSWORD_BYTES_MAX} bytes")
    return password


def _limits(top: _Fields) -> dict[Limit, str]:
    limits: dict[bytes, tuple[Limit, str]] = {}
    words = [kind.value for kind in Kind]
    for item in top.items("limits"):
        fields = _Fields(top.name("limits"), item, "prefix", "user", *words, "count-only")
        kinds = [kind for kind in Kind if kind.value in fields]
        if not kinds:
            raise fields.refusal("", f"give at least one of {', '.join(words)}")
        for kind in kinds:
            limit, name = _limit(fields, kind), fields.name(kind.value)
            if limits.setdefault(limit.key, (limit, name))[0] != limit:
                raise refusal(name, f"{name} of {key_text(limit.subject)} appears twice")
    return dict(limits.values())


def _limit(fields: _Fields, kind: Kind) -> Limit:
    word, owner = kind.value, _owner(kind)
    if fields.one_of("prefix", "user") != owner:
        raise fields.refusal(word, f"{word} is a limit of a {owner}")
    text, subject = fields.text(word), fields.text(owner)
    if not subject:
        raise fields.refusal(owner, f"the {owner} is empty")
    if owner == "user" and not re.fullmatch("[0-9]{1,18}", text):
        raise fields.refusal(word, f"{word} must be a whole number")
    try:
        key = subject.encode() if owner == "user" else fields.key(owner)
        limit = Limit(kind, key, parse_size(text), fields.flag("count-only"))
        if not limit.maximum:
            raise LimitError("it must be at least 1; for no limit, leave it out")
        return decode(limit.key, limit.value)
    except (GoValueError, LimitError) as error:
        raise fields.refusal(word, f"{word}: {error}") from None


def _owner(kind: Kind) -> str:
    return "user" if kind is Kind.REQUEST_RATE else "prefix"


def permissions_of(grants: Iterable[Grant]) -> Permissions:
    """Return a role's access to each of its spans. Go etcd may hold one span twice."""
    permissions: Permissions = {}
    for grant in grants:
        access: Access = "readwrite" if grant.read and grant.write else "read" if grant.read else "write"
        span = Span(grant.key or FIRST_KEY, grant.range_end)
        permissions[span] = union(access, permissions.get(span, access))
    return permissions


def union(one: Access, other: Access) -> Access:
    return one if one == other else "readwrite"


def fields_of(span: Span) -> dict[str, str]:
    """Return the fields by which the file names a span."""
    if not span.range_end:
        return {"key": _written(span.key)}
    for prefix in (b"", span.key):
        if Span.of_prefix(prefix) == span:
            return {"prefix": _written(prefix)}
    if span.range_end == NO_END:
        return {"from": _written(span.key)}
    return {"from": key_text(span.key), "to": key_text(span.range_end)}


def _written(key: bytes) -> str:
    """Return a prefix, or a key without an end, as a file must have it."""
    text = key_text(key)
    return escaped(key) if slip_in(text) else text


def amount(limit: Limit) -> int | str:
    """Return a limit's maximum, for bytes in the largest unit that is exact."""
    units = {} if limit.kind is Kind.REQUEST_RATE else _UNITS
    exact = (f"{limit.maximum // size}{unit}" for unit, size in units.items() if not limit.maximum % size)
    return next(exact, limit.maximum)


def printed(accounts: Accounts, limits: Iterable[Limit]) -> str:
    """Return the file that describes a cluster. No server tells anything about passwords."""
    roles = {
        role: [{"access": access, **fields_of(span)} for span, access in permissions_of(grants).items()]
        for role, grants in accounts.roles.items()
        if role != ROOT
    }
    users = {user: {"roles": list(its)} for user, its in accounts.users.items()}
    head = {"authentication": True} if accounts.auth_enabled else {}
    document = {**head, "roles": roles, "users": users, "limits": list(_limit_entries(limits))}
    text = yaml.dump(
        document,
        Dumper=_Dumper,
        sort_keys=False,
        default_flow_style=None,
        allow_unicode=True,
        width=120,
        explicit_end=True,
    )
    # PyYAML leaves some unprintable characters raw, such as those that reverse the direction of text.
    return "".join(rune if rune.isprintable() or rune == "\n" else f"\\U{ord(rune):08x}" for rune in text)


class _Dumper(yaml.SafeDumper):
    """Puts a name with unprintable characters in double quotes, where they can be escaped."""

    def represent_scalar(self, tag: str, value: str, style: str | None = None) -> yaml.ScalarNode:
        return super().represent_scalar(tag, value, style if value.isprintable() else '"')


def _limit_entries(limits: Iterable[Limit]) -> Iterator[dict[str, object]]:
    for limit in sorted(limits, key=lambda limit: (_owner(limit.kind), limit.subject)):
        owner = _owner(limit.kind)
        subject = limit.subject.decode() if owner == "user" else _written(limit.subject)
        counts = {"count-only": True} if limit.count_only else {}
        yield {owner: subject, limit.kind.value: amount(limit), **counts}
