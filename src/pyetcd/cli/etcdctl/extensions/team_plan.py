"""Plans the calls that make a cluster match the file of `etcdctl apply`.

* Every grant precedes every removal, so whoever keeps a right has it after each call.
* A plan follows only from the file and the cluster. So the next one finishes what an interruption has left.
* What may end the caller's own login comes last: its new password, or turning authentication on.
* The user root and its role root are never removed.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from itertools import chain
from typing import NamedTuple

from pyetcd.cli.etcdctl.extensions.team_file import Teams, User, amount, fields_of, permissions_of, union
from pyetcd.client.admin_results import Access
from pyetcd.client.blocking.client import Client
from pyetcd.client.errors import EtcdError
from pyetcd.explore import Accounts, Span, key_text
from pyetcd.explore.access import ROOT
from pyetcd.explore.documents import refusal
from pyetcd.proto import errors, lite
from pyetcd.proto.limits import RESERVED, Kind
from pyetcd.proto.retries import AUTHENTICATE

_HAS_NO_PASSWORD = "password was given for no password user"


class Step(NamedTuple):
    """One line of a plan, and the calls that carry it out."""

    text: str
    run: Callable[[], object]


@dataclass(frozen=True, slots=True)
class Plan:
    """`kept` are the removals that lack `--prune`. `skips_passwords` says that nobody can log in yet.

    With `enables`, the `last` steps turn authentication on.
    """

    steps: list[Step]
    last: list[Step]
    kept: list[Step]
    skips_passwords: bool
    enables: bool


def plan(client: Client, teams: Teams, accounts: Accounts, caller: str, *, prune: bool) -> Plan:
    """Compare a file with the cluster, which has these `accounts`. Raise Refused if it cannot be applied."""
    stored = _stored_limits(client, teams)
    _check_names(teams, accounts, stored, prune)
    if prune:
        _check_caller(teams, accounts, caller)
    differences = Differences(client, teams, accounts)
    existing = {name: user for name, user in (teams.users or {}).items() if name in accounts.users}
    logins = {name: user for name, user in existing.items() if user.password or user.no_password}
    passwords: dict[str, Step] = {}
    last: list[Step] = []
    if accounts.auth_enabled:
        passwords = dict(_password_steps(client, logins))
        last = [passwords.pop(caller)] if caller in passwords else []
    elif teams.authentication:
        _check_way_in(client, teams, teams.authentication, caller)
        last = _enabling(client, logins)
    skips_passwords = bool(logins) and not accounts.auth_enabled and not teams.authentication
    enables = bool(teams.authentication) and not accounts.auth_enabled
    # The limits go first, because a signed token writes no key after a change of users or roles.
    steps, lifted = _limit_steps(client, teams, stored)
    grants, removals = [*differences.grants(), *passwords.values()], list(differences.removals())
    if prune:
        return Plan(steps + lifted + grants + removals, last, [], skips_passwords, enables)
    return Plan(steps + grants, last, lifted + removals, skips_passwords, enables)


def first_difference(client: Client, teams: Teams, accounts: Accounts, *, prune: bool) -> Step | None:
    """Return a step that the cluster still needs. Passwords are not compared."""
    differences = Differences(client, teams, accounts)
    steps, lifted = _limit_steps(client, teams, _stored_limits(client, teams))
    return next(
        chain(steps, differences.grants(), chain(lifted, differences.removals()) if prune else ()), None
    )


def _stored_limits(client: Client, teams: Teams) -> dict[bytes, bytes]:
    return {} if teams.limits is None else {kv.key: kv.value for kv in client.scan(RESERVED)}


def _check_names(teams: Teams, accounts: Accounts, stored: dict[bytes, bytes], prune: bool) -> None:
    """Refuse the name of a role or a user that will not exist, and a new user without a word on passwords."""
    roles = {ROOT, *(teams.roles or ()), *(() if prune and teams.roles is not None else accounts.roles)}
    users = {*(teams.users or ()), *(() if prune and teams.users is not None else accounts.users)}
    for name, user in (teams.users or {}).items():
        for role in user.roles:
            if role not in roles:
                raise refusal(role, f"the role {role!r} is not among the roles")
        if name not in accounts.users and user.password is None and not user.no_password:
            raise refusal(
                name, f"the new user {name} needs password-file, password-env or `no-password: true`"
            )
    for limit, name in (teams.limits or {}).items():
        if (
            limit.kind is Kind.REQUEST_RATE
            and limit.key not in stored
            and limit.subject.decode() not in users
        ):
            raise refusal(name, f"the user {limit.subject.decode()!r} is not among the users")


def _check_caller(teams: Teams, accounts: Accounts, caller: str) -> None:
    if accounts.auth_enabled and teams.users is not None and caller in accounts.users and caller != ROOT:
        name = next((name for name in teams.users if name == caller), caller)
        if name not in teams.users or ROOT not in teams.users[name].roles:
            raise refusal(
                name, f"this would take the role root from {name}, who runs it; run it as another user"
            )


def _check_way_in(client: Client, teams: Teams, field: str, caller: str) -> None:
    """Refuse to turn authentication on unless root has a password, or the run shows root's certificate."""
    root, config = (teams.users or {}).get(ROOT), client.config
    is_certified = caller == ROOT and not config.user and not config.token
    is_plain = any(endpoint.startswith("http://") for endpoint in client.endpoints)
    if root is None or not (root.password or (is_certified and not is_plain)):
        raise refusal(
            field,
            "to turn authentication on, give the user root a password-file or password-env,"
            " or `no-password: true` and run this with root's certificate",
        )


def _password_steps(client: Client, users: dict[str, User]) -> Iterator[tuple[str, Step]]:
    """Log in as each user, the only way to compare a password. Raise Refused if no call can make it match."""
    for name, user in users.items():
        request = lite.Message("etcdserverpb.AuthenticateRequest", name=name, password=user.password or "")
        problem = ""
        try:
            client.call(AUTHENTICATE, request.encode(), repeatable=True)
        except EtcdError as error:
            problem = error.message
            if problem != errors.AUTH_FAILED.message and _HAS_NO_PASSWORD not in problem:
                raise
        if (_HAS_NO_PASSWORD in problem) != user.no_password:
            how = "with" if user.no_password else "without"
            raise refusal(name, f"{name} was added {how} a password, which is final; delete that user first")
        if problem and user.password:
            change = partial(client.auth.change_password, name, user.password)
            yield name, Step(f"set the password of {_shown(name)}", change)


def _enabling(client: Client, existing: dict[str, User]) -> list[Step]:
    """Return the steps that turn authentication on, such that users log in exactly as the file says.

    Whether a user has a password is fixed when it is added, and only a login tells. So the `existing` users
    are added anew, which takes no right while authentication is off.
    """
    auth = client.auth

    def add_anew(name: str) -> None:
        roles = {*auth.roles_of(name), *existing[name].roles}  # another run may be adding it anew too
        auth.delete_user(name)
        auth.add_user(name, existing[name].password)
        for role in sorted(roles):
            auth.grant_role(name, role)

    def enable() -> None:
        if ROOT not in auth.roles_of(ROOT):  # each member would warn of a second grant
            auth.grant_role(ROOT, ROOT)
        auth.enable()

    steps = [Step(f"add the user {_shown(name)} anew", partial(add_anew, name)) for name in existing]
    return [*steps, Step("turn authentication on", enable)]


def _limit_steps(client: Client, teams: Teams, stored: dict[bytes, bytes]) -> tuple[list[Step], list[Step]]:
    """Return the steps that set limits, and those that remove one."""
    steps = []
    for limit in teams.limits or ():
        if stored.get(limit.key) != limit.value:
            text = f"limit {limit.kind.value} of {key_text(limit.subject)} to {amount(limit)}"
            text += ", only counting" if limit.count_only else ""
            steps.append(Step(text, partial(client.put, limit.key, limit.value)))
    lifted = []
    for key in sorted(stored.keys() - {limit.key for limit in teams.limits or ()}):
        words = key_text(key.removeprefix(RESERVED)).replace("/", " of ", 1)
        lifted.append(Step(f"remove the limit {words}", partial(client.delete, key)))
    return steps, lifted


class Differences:
    """The steps from a cluster's users and roles to those of a file."""

    def __init__(self, client: Client, teams: Teams, accounts: Accounts) -> None:
        self._auth = client.auth
        self._teams = teams
        self._accounts = accounts
        self._roles = teams.roles or {}
        self._users = teams.users or {}

    def grants(self) -> Iterator[Step]:
        auth, accounts = self._auth, self._accounts
        for role, wanted in self._roles.items():
            if role not in accounts.roles:
                yield Step(f"add the role {_shown(role)}", partial(auth.add_role, role))
            present = permissions_of(accounts.roles.get(role, ()))
            for span, access in wanted.items():
                both = union(access, present.get(span, access))  # a grant replaces the access
                if both != present.get(span):
                    text = f"grant {access} on {_keys(span)} to the role {_shown(role)}"
                    yield Step(text, partial(self._grant, role, both, span))
        for name, user in self._users.items():
            if name not in accounts.users:
                text = f"add the user {_shown(name)}" + (", without a password" if user.no_password else "")
                yield Step(text, partial(auth.add_user, name, user.password))
            for role in user.roles:
                if role not in accounts.users.get(name, ()):
                    text = f"grant the role {_shown(role)} to the user {_shown(name)}"
                    yield Step(text, partial(auth.grant_role, name, role))

    def removals(self) -> Iterator[Step]:
        auth, accounts = self._auth, self._accounts
        for role, wanted in self._roles.items():
            for span, access in permissions_of(accounts.roles.get(role, ())).items():
                if span not in wanted:
                    text = f"revoke {access} on {_keys(span)} from the role {_shown(role)}"
                    yield Step(text, partial(auth.revoke_permission, role, span.key, end=span.range_end))
                elif wanted[span] not in (access, "readwrite"):
                    lost = "write" if wanted[span] == "read" else "read"
                    text = f"revoke {lost} on {_keys(span)} from the role {_shown(role)}"
                    yield Step(text, partial(self._lower, role, wanted[span], span))
        for name, roles in accounts.users.items():
            if name in self._users:
                for role in roles:
                    if role not in self._users[name].roles and (name, role) != (ROOT, ROOT):
                        text = f"revoke the role {_shown(role)} from the user {_shown(name)}"
                        yield Step(text, partial(auth.revoke_role, name, role))
            elif self._teams.users is not None and name != ROOT:
                yield Step(f"delete the user {_shown(name)}", partial(auth.delete_user, name))
        for role in accounts.roles:
            if self._teams.roles is not None and role not in self._roles and role != ROOT:
                yield Step(f"delete the role {_shown(role)}", partial(auth.delete_role, role))

    def _grant(self, role: str, access: Access, span: Span) -> None:
        self._auth.grant_permission(role, access, span.key, end=span.range_end)

    def _lower(self, role: str, access: Access, span: Span) -> None:
        """Replace a role's access to a span by a part of it.

        A grant replaces only the first permission that begins at its key. With several, the span must be
        revoked, so another role carries the access meanwhile. If it is left over, the next plan removes it.
        """
        auth = self._auth
        if sum(each.key == span.key for each in auth.permissions(role)) == 1:
            self._grant(role, access, span)
            return
        carrier = f"{role} (etcdctl apply)"
        is_new = carrier not in self._accounts.roles
        if is_new:
            auth.add_role(carrier)
        self._grant(carrier, access, span)
        holders = [name for name, roles in self._accounts.users.items() if role in roles]
        for name in sorted({*holders, *(name for name, user in self._users.items() if role in user.roles)}):
            auth.grant_role(name, carrier)
        auth.revoke_permission(role, span.key, end=span.range_end)
        self._grant(role, access, span)
        if is_new:
            auth.delete_role(carrier)


def _shown(name: str) -> str:
    return key_text(name.encode())


def _keys(span: Span) -> str:
    words = " ".join(f"{field} {text}" for field, text in fields_of(span).items())
    return "all keys" if span == Span.of_prefix(b"") else words
