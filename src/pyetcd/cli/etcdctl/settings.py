"""Reads the global flags and the `ETCDCTL_*` environment variables.

The rules are etcdctl's:

* Setting both a flag and its variable is a conflict that ends the program.
* A variable that is empty, or matches no flag of the command, causes a warning. Ours omits the value.
* A variable whose value does not parse is ignored. We refuse it if it may have been meant to turn TLS on.
* Files and formats are checked in etcdctl's order, because the user sees only the first error.
"""

from __future__ import annotations

import os
import sys

from pyetcd._native import ClientTls, plain_pem
from pyetcd.base import gotext
from pyetcd.base.gotext import os_error
from pyetcd.cli.command import Invocation
from pyetcd.cli.etcdctl import notes
from pyetcd.cli.etcdctl.formats.output import emit, flush
from pyetcd.cli.etcdctl.tree import FORMATS
from pyetcd.cli.exits import BAD_ARGS, BAD_CONNECTION, BAD_FEATURE, CANCELED_PROMPT, ERROR, Exit
from pyetcd.cli.flag import Flag
from pyetcd.net.dialing import AROUND_TOKEN, Tls, split_user, uses_tls
from pyetcd.net.passwords import password_refusal
from pyetcd.proto.retries import DEFAULT_SEND_BYTES

PREFIX = "ETCDCTL_"
VERBATIM = ("ETCDCTL_USER", "ETCDCTL_PASSWORD", "ETCDCTL_WATCH_KEY", "ETCDCTL_WATCH_RANGE_END")
SECRETS = ("password", "auth-jwt-token")
INSECURE_BY_DEFAULT = ("ETCDCTL_INSECURE_TRANSPORT", "ETCDCTL_INSECURE_DISCOVERY")
NS = 1e-9


class Settings:
    """The settings of one run. Times are in seconds. A TLS error raises Exit with the code `bad_tls`."""

    __slots__ = (
        "command_timeout",
        "dial_timeout",
        "endpoints",
        "format",
        "hex",
        "keepalive_seconds",
        "keepalive_timeout",
        "password",
        "recv_bytes_max",
        "send_bytes_max",
        "tls",
        "token",
        "username",
    )

    def __init__(self, call: Invocation, bad_tls: int = BAD_ARGS) -> None:
        _apply_environment(call)
        call.refuse_passwords("endpoints")
        if call.on("debug"):
            _print_flags(call)
        self.endpoints = endpoints_of(call)
        self._take_numbers(call)
        files = [_file_name(call, name) for name in ("cert", "key", "cacert")]
        self.username, self.password, self.token = _credentials(call)
        self.format = call.text("write-out")
        self.hex = call.on("hex")
        if self.format not in FORMATS:
            raise Exit(BAD_FEATURE, "unsupported output format")
        try:
            self.tls = _tls(call, *files)
        except Exit as bad:
            raise Exit(bad_tls, bad.message) from None
        self._check_sizes()

    @classmethod
    def of_another(
        cls, call: Invocation, endpoint: str, tls: Tls | None, username: str, password: str
    ) -> Settings:
        """Return settings for a second cluster, with the timeouts and size limits of this command."""
        if refusal := password_refusal("the destination", [endpoint]):
            raise Exit(ERROR, refusal)
        other = cls.__new__(cls)
        other._take_numbers(call)  # noqa: SLF001
        other.endpoints, other.tls = [endpoint], tls
        other.username, other.password, other.token = username, password, ""
        other.format, other.hex = call.text("write-out"), call.on("hex")
        other._check_sizes()  # noqa: SLF001
        return other

    def _take_numbers(self, call: Invocation) -> None:
        self.dial_timeout = call.number("dial-timeout") * NS
        self.command_timeout = call.number("command-timeout") * NS
        self.keepalive_seconds = call.number("keepalive-time") * NS
        self.keepalive_timeout = call.number("keepalive-timeout") * NS
        self.send_bytes_max = call.number("max-request-bytes")
        self.recv_bytes_max = call.number("max-recv-bytes")

    def _check_sizes(self) -> None:
        if 0 < self.recv_bytes_max < self.send_bytes_max:
            raise Exit(
                BAD_CONNECTION,
                f"gRPC message recv limit ({self.recv_bytes_max} bytes) must be greater than send limit"
                f" ({self.send_bytes_max} bytes)",
            )
        if self.send_bytes_max <= 0:
            self.send_bytes_max = DEFAULT_SEND_BYTES


def endpoints_of(call: Invocation) -> list[str]:
    """Return the endpoints that `--discovery-srv` finds or, if there are none, those of `--endpoints`."""
    found: list[str] = []
    domain = call.text("discovery-srv")
    if domain:
        from pyetcd.cli.etcdctl import srv

        for endpoint in srv.endpoints(domain, call.text("discovery-srv-name")):
            if endpoint.startswith("http://") and not call.on("insecure-discovery"):
                shown = gotext.quote(endpoint)
                print(f"ignoring discovered insecure endpoint {shown}", file=sys.stderr)
            else:
                found.append(endpoint)
    return found or [endpoint.strip() for endpoint in call.items("endpoints")]


def _variable(flag: Flag) -> str:
    return PREFIX + flag.name.upper().replace("-", "_")


def _apply_environment(call: Invocation) -> None:
    inherited = {_variable(flag): flag for flag in call.command.inherited_flags()}
    known = set(inherited)
    if call.command.name == "watch":
        known |= {"ETCDCTL_WATCH_KEY", "ETCDCTL_WATCH_RANGE_END"}
    given = {name for name, flag in inherited.items() if flag.changed}
    for name, value in os.environ.items():
        if not name.startswith(PREFIX):
            continue
        if name in given:
            notes.fatal(
                "conflicting environment variable is shadowed by corresponding command-line flag"
                " (either unset environment variable or disable flag))",
                {"environment-variable": name},
                caller="flags/flag.go:86",
            )
            raise Exit(ERROR)
        if name in known:
            value = _without_line_end(name, value)
        if name not in known or not value:
            notes.warn(
                "unrecognized environment variable",
                {"environment-variable": name},
                caller="flags/flag.go:94",
            )
        elif name in inherited:
            try:
                inherited[name].set(value)
            except gotext.GoValueError:
                if name in INSECURE_BY_DEFAULT:
                    raise Exit(BAD_ARGS, f"{name} must be true or false") from None


def _without_line_end(name: str, value: str) -> str:
    """Drop the trailing blanks and the carriage return that an environment file may leave in a variable.

    A password or a key may really end in them. It stays unchanged, and a carriage return causes a warning.
    """
    if name not in VERBATIM:
        return value.rstrip(" \t\r")
    if value.endswith("\r"):
        notes.warn(
            "environment variable ends with a carriage return (was its file saved with CRLF line ends?)",
            {"environment-variable": name},
            caller="flags/flag.go:94",
        )
    return value


def _print_flags(call: Invocation) -> None:
    for flag in sorted(call.command.inherited_flags(), key=lambda flag: flag.name):
        shown = flag.shown(flag.value)
        if flag.name == "user" and ":" in shown:
            shown = shown.partition(":")[0] + ":***"
        elif flag.name in SECRETS and shown:
            shown = "***"
        print(f"{_variable(flag)}={shown}", file=sys.stderr)


def _file_name(call: Invocation, flag: str) -> str:
    name = call.text(flag)
    if not name and call.flags[flag].changed:
        raise Exit(BAD_ARGS, f"empty string is passed to --{flag} option")
    return name


def _credentials(call: Invocation) -> tuple[str, str, str]:
    """Return user, password and token. A token takes precedence, and the other two are then empty."""
    user, password = call.text("user"), call.text("password")
    token = call.text("auth-jwt-token").strip(AROUND_TOKEN)
    if token:
        return "", "", token
    return *name_and_password(user, password, "Password: "), ""


def name_and_password(user: str, password: str, prompt: str) -> tuple[str, str]:
    """Return name and password. `user` may be `name:password`. Prompt for a missing password."""
    if not user:
        return "", ""
    return split_user(user, password) if password or ":" in user else (user, ask_password(prompt).strip())


def ask_password(prompt: str) -> str:
    """Prompt for a password on the terminal, without echo, or read it from stdin. Ctrl-C raises Exit."""
    if sys.stdin.isatty():
        from getpass import getpass

        try:
            return getpass(prompt)
        except EOFError:
            print(file=sys.stderr)
            return ""
        except KeyboardInterrupt:
            raise Exit(CANCELED_PROMPT) from None
    emit(prompt)
    flush()
    try:
        return read_password()
    finally:
        emit("\n")


def read_password() -> str:
    """Return the next line of stdin without its line break. Raise Exit if an empty line precedes text."""
    from pyetcd.cli.etcdctl.stdin import STDIN

    password = STDIN.read_line().rstrip("\r\n")
    if not password.strip() and STDIN.peek_word():
        cause = f"line {STDIN.number} of standard input is empty, but text follows"
        raise Exit(BAD_ARGS, f"empty password: {cause} (remove the empty line)")
    return password


def _tls(call: Invocation, cert: str, key: str, ca: str) -> Tls | None:
    skip_verify = call.on("insecure-skip-tls-verify")
    name = "" if call.on("insecure-discovery") else call.text("discovery-srv")
    return tls_of(cert, key, ca, plain=call.on("insecure-transport"), skip_verify=skip_verify, name=name)


def tls_of(
    cert: str, key: str, ca: str, *, plain: bool, skip_verify: bool = False, name: str = ""
) -> Tls | None:
    """Load TLS settings from files. Return None if `plain` is set and no other argument requires TLS."""
    try:
        if not uses_tls(ca, cert, key, asked=bool(name) or skip_verify or not plain):
            return None
        cert_text, key_text = _read(cert), _read(key)
        if cert:  # they must match, even if no endpoint would use them
            ClientTls(cert=cert_text, key=key_text, insecure_skip_verify=True)
    except ValueError as error:
        raise Exit(BAD_ARGS, str(error)) from None
    return Tls(_read(ca), cert_text, key_text, skip_verify, name)


def _read(name: str) -> bytes | None:
    if not name:
        return None
    try:
        with open(name, "rb") as file:
            return plain_pem(file.read())
    except OSError as error:
        action = "read" if isinstance(error, IsADirectoryError) else "open"
        raise Exit(BAD_ARGS, f"{action} {name}: {os_error(error)}") from None
