"""Loads client and peer certificates into the wire, and reloads them when their files change.

Rules that hold here:

* The checks that etcd makes before it listens are made here with the same error texts (client/pkg/transport).
* A thread compares the files' contents every quarter of a second, so it notices a rename, a new link or an
  edit alike. New connections use the new certificates. Existing connections stay open, unless the
  other side's certificate is now revoked, or its CA removed.
* If the files do not match (a new certificate whose key has yet to arrive), a warning is logged and the old
  ones stay in use. That holds up neither a revocation nor the removal of a CA.
* An unusable revocation list fails the start. Later, as in etcd, it rejects every client with a certificate.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from concurrent.futures import Executor
from typing import Final

from pyetcd import _native
from pyetcd._native import FAILURES, ClientTls, Tls
from pyetcd.base import logs
from pyetcd.base.gotext import os_error
from pyetcd.config.server_config import ServerConfig, TlsConfig
from pyetcd.config.tls_choice import LOWEST, UnknownSuite, suite_numbers, suites_not_offered, version_numbers
from pyetcd.store.storage.files import Files

PERIOD_SECONDS: Final = 0.25
_NO_AUTHORITY: Final = "no certificate "  # begins each error about a CA file without a usable one

Read = Callable[[str], bytes]

_log = logs.get("embed")


class BadCertificate(Exception):
    """The certificate, key or CA of a side cannot be used; the message says why."""


class _NoFile(BadCertificate):
    """A file is not there."""


class _Watched:
    """Files, what they held when they were last loaded, and how they are loaded again."""

    __slots__ = ("config", "held", "paths", "reload")

    def __init__(self, config: TlsConfig, held: list[bytes | None], reload: Callable[[], None]) -> None:
        self.config = config
        self.paths = _paths(config)
        self.held = held
        self.reload = reload


class Certificates:
    """Provides TLS settings for listening and dialling, and watches the files between `start` and `stop`.

    `in_use` has the certificates and authorities that the wire last accepted, as PEM by side and path.
    """

    def __init__(self, files: Files, config: ServerConfig) -> None:
        self.in_use: dict[tuple[TlsConfig, str], bytes] = {}
        self._files = files
        self._config = config
        self._watched: list[_Watched] = []
        self._task: asyncio.Task[None] | None = None
        try:
            self._suites = suite_numbers(config.cipher_suites)
        except UnknownSuite as error:
            raise BadCertificate(str(error)) from None
        missing = suites_not_offered(config.cipher_suites)
        if missing:
            _log.warn("ignored cipher suites that pyetcd does not support", {"cipher-suites": missing})
        self._lowest, self._highest = version_numbers(config.tls_min_version, config.tls_max_version)
        # The wire takes an empty list to mean all suites, which is more than the operator asked for.
        self._has_suites = bool(self._suites) or not missing

    def serve(self, side: TlsConfig, *, check_address: bool) -> Tls:
        """Return the TLS settings for one side's listeners, or raise BadCertificate. With `check_address`, a
        client must connect from a host that its certificate names."""
        return self._follow(side, lambda read: self._serving(side, read, check_address=check_address))

    def dial(self, side: TlsConfig, server_name: str) -> ClientTls | None:
        """Return the TLS settings for dialling other members, or None if none are configured.

        Their certificates must carry `server_name`, or the host of their URL if that is empty.
        Raises BadCertificate.
        """
        has_files = not side.is_empty or side.client_cert_file or side.trusted_ca_file or side.crl_file
        is_strict = side.allowed_cns or side.allowed_hostnames or self._suites or self._lowest > LOWEST
        if not has_files and not is_strict:
            return None
        return self._follow(side, lambda read: self._dialling(side, read, server_name))

    def watch(self, side: TlsConfig, reload: Callable[[], None]) -> None:
        """Call `reload` whenever the files change. An exception from it is logged."""
        if paths := _paths(side):
            self._watch(side, _contents(self._files, paths), reload)

    def start(self, loop: asyncio.AbstractEventLoop, executor: Executor) -> None:
        """Start watching the files."""
        if self._watched:
            self._task = loop.create_task(self._poll_files(loop, executor))

    async def stop(self) -> None:
        """Stop watching the files."""
        if self._task is not None:
            self._task.cancel()
            await asyncio.gather(self._task, return_exceptions=True)
            self._task = None

    def _follow[Settings: (Tls, ClientTls)](
        self, side: TlsConfig, build: Callable[[Read], Settings]
    ) -> Settings:
        """Build settings from a side's files, and replace them whenever those change."""
        accepted: dict[str, bytes] = {}
        own: Sequence[str] = side.cert_file, side.key_file, side.client_cert_file, side.client_key_file

        def load(kept: Sequence[str]) -> Settings:
            """Take the files `kept` as they were last accepted."""
            texts = {path: accepted[path] for path in kept if path in accepted}
            settings = build(lambda path: texts.get(path) or texts.setdefault(path, self._read(path)))
            accepted.update(texts)
            return settings

        held = _contents(self._files, _paths(side))
        tls = load(())
        _check_revocations(side)

        def reload() -> None:
            try:
                tls.replace(load(()))
            except BadCertificate:
                try:
                    tls.replace(load(own))
                except BadCertificate:
                    tls.replace(load((*own, side.trusted_ca_file)))
                raise

        self._watch(side, held, reload)
        return tls

    def _watch(self, side: TlsConfig, held: list[bytes | None], reload: Callable[[], None]) -> None:
        self._watched.append(_Watched(side, held, reload))

    async def _poll_files(self, loop: asyncio.AbstractEventLoop, executor: Executor) -> None:
        while True:
            await asyncio.sleep(PERIOD_SECONDS)
            watching = list(self._watched)
            paths = list(dict.fromkeys(path for watched in watching for path in watched.paths))
            contents = await loop.run_in_executor(executor, _contents, self._files, paths)
            for watched in watching:
                held = [contents[paths.index(path)] for path in watched.paths]
                if held != watched.held:
                    watched.held = held
                    _again(watched)

    def _serving(self, side: TlsConfig, read: Read, *, check_address: bool) -> Tls:
        self._check(side, read)
        cert, key = read(side.cert_file), read(side.key_file)
        if side.trusted_ca_file:
            _log.info("Loading cert pool", {"cs": [side.trusted_ca_file], "tlsinfo": describe(side)})
        ca = read(side.trusted_ca_file) if side.trusted_ca_file else None
        try:
            tls = Tls(
                cert,
                key,
                ca,
                client_auth=side.requires_certificates,
                crl_file=side.crl_file or None,
                allowed_cns=side.allowed_cns,
                allowed_hostnames=side.allowed_hostnames,
                check_address=check_address and not side.skip_client_san_verify,
                cipher_suites=self._suites,
                min_version=self._lowest,
                max_version=self._highest,
            )
        except ValueError as error:
            raise BadCertificate(_trouble(side, error)) from None
        self._use(side, {side.cert_file: cert, side.trusted_ca_file: ca})
        return tls

    def _dialling(self, side: TlsConfig, read: Read, server_name: str) -> ClientTls:
        if not side.is_empty:
            self._check(side, read)
        cert_file, key_file = side.client_cert_file or side.cert_file, side.client_key_file or side.key_file
        cert = read(cert_file) if cert_file else None
        key = read(key_file) if key_file else None
        ca = read(side.trusted_ca_file) if side.trusted_ca_file else None
        crl = (_contents(self._files, [side.crl_file])[0] or b"") if side.crl_file else None
        try:
            tls = ClientTls(
                ca=ca,
                crl=crl,
                cert=cert,
                key=key,
                server_name=server_name or None,
                insecure_skip_verify=side.self_signed,
                allowed_cns=side.allowed_cns,
                allowed_hostnames=side.allowed_hostnames,
                cipher_suites=self._suites,
                min_version=self._lowest,
                max_version=self._highest,
            )
        except ValueError as error:
            raise BadCertificate(_trouble(side, error)) from None
        self._use(side, {cert_file: cert, side.trusted_ca_file: ca})
        return tls

    def _use(self, side: TlsConfig, by_path: dict[str, bytes | None]) -> None:
        self.in_use.update({(side, path): pem for path, pem in by_path.items() if pem})

    def _check(self, side: TlsConfig, read: Read) -> None:
        """Make the checks that etcd makes before it listens, in the same order."""
        if not self._has_suites:
            raise BadCertificate(
                "none of the cipher suites is offered by the TLS library: "
                "name one with AES_128_GCM, which HTTP/2 asks for"
            )
        if not side.cert_file or not side.key_file:
            files = f"[key: {side.key_file}, cert: {side.cert_file}]"
            raise BadCertificate(f"KeyFile and CertFile must both be present{files}")
        if bool(side.client_cert_file) != bool(side.client_key_file):
            raise BadCertificate(
                "ClientKeyFile and ClientCertFile must both be present or both absent: "
                f"key: {side.client_key_file}, cert: {side.client_cert_file}]"
            )
        dialling = side.client_cert_file, side.client_key_file
        if side.client_cert_file and dialling != (side.cert_file, side.key_file):
            cert, key = (read(path) for path in dialling)
            try:
                ClientTls(cert=cert, key=key)
            except ValueError as error:
                raise BadCertificate(str(error)) from None
        if side.allowed_cns and side.allowed_hostnames:
            raise BadCertificate(
                "AllowedCNs and AllowedHostnames are mutually exclusive "
                f"(cns={_quoted(side.allowed_cns)}, hostnames={_quoted(side.allowed_hostnames)})"
            )

    def _read(self, path: str) -> bytes:
        try:
            return self._files.read(path)
        except FileNotFoundError as error:
            raise _NoFile(_unread(path, error)) from None
        except OSError as error:
            raise BadCertificate(_unread(path, error)) from None


def describe(side: TlsConfig) -> str:
    """One side's files, as etcd prints them."""
    return (
        f"cert = {side.cert_file}, key = {side.key_file}, client-cert={side.client_cert_file}, "
        f"client-key={side.client_key_file}, trusted-ca = {side.trusted_ca_file}, "
        f"client-cert-auth = {str(side.client_cert_auth).lower()}, crl-file = {side.crl_file}"
    )


def _check_revocations(side: TlsConfig) -> None:
    if not side.crl_file:
        return
    try:
        _native.check_revocation_file(side.crl_file)
    except ValueError as error:
        raise BadCertificate(
            f"the revocation list {side.crl_file} is unusable, and would reject every certificate: {error}"
        ) from None


def _again(watched: _Watched) -> None:
    files = {"cert-file": watched.config.cert_file, "key-file": watched.config.key_file}
    try:
        watched.reload()
    except _NoFile as error:
        _log.warn("failed to find peer cert files", {**files, "error": str(error)})
    except FAILURES as error:  # whatever half-written files cause, the next change must still be loaded
        _log.warn("failed to create peer certificate", {**files, "error": str(error)})
    else:
        _log.info("certificates were loaded again", files)


def _paths(side: TlsConfig) -> list[str]:
    named = (
        side.cert_file,
        side.key_file,
        side.client_cert_file,
        side.client_key_file,
        side.trusted_ca_file,
        side.crl_file,
    )
    return [path for path in dict.fromkeys(named) if path]


def _contents(files: Files, paths: Sequence[str]) -> list[bytes | None]:
    """Return the contents of each file, or None for one that cannot be read."""
    held: list[bytes | None] = []
    for path in paths:
        try:
            held.append(files.read(path))
        except OSError:
            held.append(None)
    return held


def _unread(path: str, error: OSError) -> str:
    """Return Go's error text for an unreadable file."""
    action = "read" if isinstance(error, IsADirectoryError) else "open"
    return f"{action} {path}: {os_error(error)}"


def _trouble(side: TlsConfig, error: ValueError) -> str:
    """Return the wire's error text, adding the CA's file name, which the wire does not know."""
    why = str(error)
    return f"{why} in {side.trusted_ca_file}" if why.startswith(_NO_AUTHORITY) else why


def _quoted(names: Sequence[str]) -> str:
    return "[" + " ".join(logs.quote(name) for name in names) + "]"
