"""`etcd grpc-proxy start`: validates the flags, in etcd's order and with its messages, and runs the proxy."""

from __future__ import annotations

import asyncio
import os
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor

from pyetcd._native import Channel, ClientTls, plain_pem
from pyetcd.base import logs
from pyetcd.base.gotext import UINT32_MAX
from pyetcd.base.logs.sinks import DescriptorSink
from pyetcd.base.metrics import Registry
from pyetcd.base.runtime.loop import run as run_loop
from pyetcd.cli.command import Invocation
from pyetcd.cli.etcd.signals import until_stopped
from pyetcd.cli.exits import ERROR, Exit
from pyetcd.cli.flag import SECOND_NS
from pyetcd.config.server_config import ServerConfig, TlsConfig
from pyetcd.config.tls_choice import VERSIONS
from pyetcd.net.dialing import Tls, keepalive, open_channel, uses_tls
from pyetcd.net.endpoints import Target
from pyetcd.net.listen import Listener, Sockets
from pyetcd.net.urls import Url, UrlError, parse_url, split_host_port
from pyetcd.proto.retries import DEFAULT_SEND_BYTES
from pyetcd.server.descriptors import raise_limit
from pyetcd.server.port.pprof import PREFIX
from pyetcd.server.port.process_metrics import ProcessMetrics
from pyetcd.server.port.tls.certificates import BadCertificate, Certificates, describe
from pyetcd.server.port.tls.self_signed import CannotGenerate, generated
from pyetcd.server.proxy.discovered import NothingDiscovered, discover
from pyetcd.server.proxy.endpoints import Dial
from pyetcd.server.proxy.server import GrpcProxy, ProxyConfig
from pyetcd.server.proxy.upstream import SizeLimits
from pyetcd.server.systemd import notify_ready
from pyetcd.store.storage.files import Files, OsFiles

DIAL_SECONDS = 5.0
MAX_INT32 = (1 << 31) - 1

_log = logs.get("etcdmain")

REFUSALS = (BadCertificate, CannotGenerate, NothingDiscovered, OSError)


def start(call: Invocation) -> None:
    """Serve until a signal arrives. Raise Exit if the proxy cannot start."""
    _check(call)
    if call.on("debug"):
        logs.setup("debug", "json", [DescriptorSink(2)])
    files = OsFiles()
    try:
        serving = _serving_tls(files, call)
        certificates = Certificates(
            files,
            ServerConfig(
                cipher_suites=tuple(call.items("listen-cipher-suites")),
                tls_min_version=call.text("tls-min-version"),
                tls_max_version=call.text("tls-max-version"),
            ),
        )
        sockets = Sockets()
        tls = None if serving is None else certificates.serve(serving, check_address=True)
        if serving is not None:
            _log.info("gRPC proxy server TLS", {"tls-info": describe(serving)})
        listen = call.text("listen-addr")
        scheme = "http" if tls is None else "https"
        _listenable(listen)
        listeners = sockets.bind([Url(f"{scheme}://{listen}", scheme, listen, "")], tls)
        _log.info("listening for gRPC proxy client requests", {"address": listen})
        found = discover(
            call.text("discovery-srv"),
            call.text("discovery-srv-name"),
            call.text("cacert"),
            insecure=call.on("insecure-discovery"),
        )
        dialling = _Dialling(files, call, certificates)
        metrics = _metrics_listeners(call, sockets, certificates, serving)
    except REFUSALS as error:
        raise Exit(ERROR, str(error)) from None
    raise_limit()
    config = _config(call, found.endpoints or call.items("endpoints"))
    doors = (listeners, metrics)
    run_loop(until_stopped(_serve(files, call, config, dialling, serving, certificates, doors)))


async def _serve(
    files: Files,
    call: Invocation,
    config: ProxyConfig,
    dialling: _Dialling,
    serving: TlsConfig | None,
    certificates: Certificates,
    doors: tuple[Sequence[Listener], Sequence[Listener]],
) -> None:
    loop = asyncio.get_running_loop()
    registry = Registry()
    ProcessMetrics(registry, files, loop.time, time.time)
    secure = any(listener.tls is not None for listener in doors[0])
    own = _own_dial(files, serving)
    proxy = GrpcProxy(config, registry, dialling.dial, own, dialling.tls, loop, is_secure=secure)
    dialling.changed = proxy.renew
    if serving is not None:
        certificates.watch(serving, proxy.renew_own)
    with logs.aside(), ThreadPoolExecutor(1, "certificates") as executor:
        certificates.start(loop, executor)
        proxy.start()
        if config.ordering:
            await proxy.recover_order()
        if config.advertised:
            _log.info("create proxy client", {"grpcProxyAdvertiseClientURL": config.advertised})
        if config.profiles:
            _log.info("gRPC proxy enabled pprof", {"path": PREFIX[:-1]})
        proxy.open(*doors)
        if doors[1]:
            _log.info("gRPC proxy server metrics URL serving")
        _log.info("started gRPC proxy", {"address": call.text("listen-addr")})
        notify_ready(os.environ)
        await proxy.run()


def _check(call: Invocation) -> None:
    call.refuse_passwords("endpoints", "listen-addr", "advertise-client-url", "metrics-addr")
    prefix, ttl = call.text("resolver-prefix"), call.number("resolver-ttl")
    if prefix and ttl < 1:
        raise Exit(ERROR, f"invalid resolver-ttl {ttl}")
    if not prefix and ttl > 0:
        raise Exit(ERROR, f"invalid resolver-prefix {logs.quote(prefix)}")
    if prefix and not call.text("advertise-client-url"):
        raise Exit(ERROR, 'invalid advertise-client-url ""')
    if call.on("auto-tls") and not call.number("self-signed-cert-validity"):
        raise Exit(ERROR, "selfSignedCertValidity is invalid,it should be greater than 0")
    lowest, highest = call.text("tls-min-version"), call.text("tls-max-version")
    for name, version in (("tls-min-version", lowest), ("tls-max-version", highest)):
        if version not in VERSIONS:
            known = "(must be one of: TLS1.2, TLS1.3)"
            raise Exit(ERROR, f"{name} is invalid: unexpected TLS version {logs.quote(version)} {known}")
    if VERSIONS[highest] and VERSIONS[lowest] > VERSIONS[highest]:
        raise Exit(ERROR, f"min version ({lowest}) is greater than max version ({highest})")
    if lowest == "TLS1.3" and call.items("listen-cipher-suites"):
        raise Exit(ERROR, "cipher suites cannot be configured when only TLS1.3 is enabled")
    _check_protections(call)


def _check_protections(call: Invocation) -> None:
    """Refuse a protection that the proxy would not apply. etcd's starts without it."""
    if call.text("client-crl-file") and not call.text("trusted-ca-file"):
        raise Exit(
            ERROR,
            "--client-crl-file has no effect, because nobody is asked for a certificate: "
            "set --trusted-ca-file, --cert-file and --key-file, or remove --client-crl-file",
        )
    is_strict = call.items("listen-cipher-suites") or call.text("tls-min-version") == "TLS1.3"
    if is_strict and not call.text("cert-file") and not call.on("auto-tls"):
        raise Exit(
            ERROR,
            "--listen-cipher-suites and --tls-min-version have no effect, because clients are served without "
            "TLS: set --cert-file and --key-file, or remove them",
        )


def _config(call: Invocation, endpoints: Sequence[str]) -> ProxyConfig:
    def seconds(flag: str) -> float:
        return max(call.number(flag), 0) / SECOND_NS

    send, receive = call.number("max-send-bytes"), call.number("max-recv-bytes")
    streams = call.number("max-concurrent-streams")
    return ProxyConfig(
        endpoints=tuple(endpoints),
        sizes=SizeLimits(send if send > 0 else DEFAULT_SEND_BYTES, receive if receive > 0 else MAX_INT32),
        namespace=os.fsencode(call.text("namespace")),
        leasing_prefix=os.fsencode(call.text("experimental-leasing-prefix")),
        advertised=call.text("advertise-client-url"),
        resolver_prefix=call.text("resolver-prefix"),
        resolver_ttl=call.number("resolver-ttl"),
        auto_sync_seconds=seconds("endpoints-auto-sync-interval"),
        ordering=call.on("experimental-serializable-ordering"),
        profiles=call.on("enable-pprof"),
        log_calls=call.on("experimental-enable-grpc-logging"),
        concurrent_streams=0 if streams == UINT32_MAX else streams,
        keepalive_interval=seconds("grpc-keepalive-interval"),
        keepalive_timeout=seconds("grpc-keepalive-timeout") or 20.0,
        keepalive_min_time=seconds("grpc-keepalive-min-time"),
    )


def _listenable(address: str) -> None:
    try:
        split_host_port(address)
    except UrlError as error:
        raise OSError(f"listen tcp: {error}") from None


def _serving_tls(files: Files, call: Invocation) -> TlsConfig | None:
    """Return the TLS settings for serving clients, or None for plain text."""
    ca, cert, key = call.text("trusted-ca-file"), call.text("cert-file"), call.text("key-file")
    if ca or cert or key:
        return TlsConfig(
            cert_file=cert, key_file=key, trusted_ca_file=ca, crl_file=call.text("client-crl-file")
        )
    if not call.on("auto-tls"):
        return None
    years = call.number("self-signed-cert-validity")
    hosts = [call.text("listen-addr")]
    return generated(files, call.text("data-dir"), "proxy", hosts, years, time.time())


def _metrics_listeners(
    call: Invocation, sockets: Sockets, certificates: Certificates, serving: TlsConfig | None
) -> list[Listener]:
    given = call.text("metrics-addr")
    if not given:
        return []
    try:
        # etcd ignores a path, such as /metrics.
        url = parse_url(given if given.startswith("unix") else "/".join(given.split("/")[:3]))
    except UrlError:
        raise OSError(f"cannot parse {logs.quote(given)}") from None
    tls = None
    if url.is_secure:
        if serving is None:
            raise OSError(f"cannot listen on TLS for {url.host}: KeyFile and CertFile are not presented")
        tls = certificates.serve(serving, check_address=True)
    listeners = sockets.bind([url], tls, grpc=False)
    _log.info("gRPC proxy listening for metrics", {"address": url.text})
    return listeners


class _Dialling:
    """Dials the cluster with the current certificate files, and calls `changed` when they change.

    The constructor raises BadCertificate or OSError if the files are unusable.
    """

    def __init__(self, files: Files, call: Invocation, certificates: Certificates) -> None:
        ca, cert, key = call.text("cacert"), call.text("cert"), call.text("key")
        self._files = files
        self._side = TlsConfig(cert_file=cert, key_file=key, trusted_ca_file=ca)
        self._skip = call.on("insecure-skip-tls-verify")
        self.changed: Callable[[ClientTls], None] = lambda tls: None
        try:
            self._is_configured = uses_tls(ca, cert, key, asked=self._skip)
        except ValueError as error:
            raise BadCertificate(str(error)) from None
        certificates.watch(self._side, self._reload)
        self._load()
        self._keepalive = call.number("dial-keepalive-time") / SECOND_NS
        self._keepalive_timeout = call.number("dial-keepalive-timeout") / SECOND_NS
        self._idle = call.on("permit-without-stream")
        if self._is_configured:
            if self._skip:
                _log.warn(
                    "--insecure-skip-tls-verify was given: certificates of the cluster are not verified. "
                    "This is for tests only."
                )
            _log.info("gRPC proxy client TLS", {"tls-info": describe(self._side)})

    def _load(self) -> None:
        side, read = self._side, self._files.read
        ca = read(side.trusted_ca_file) if side.trusted_ca_file else None
        cert = read(side.cert_file) if side.cert_file else None
        key = read(side.key_file) if side.key_file else None
        if cert is not None:
            _check_common_name(side.cert_file, cert)
        try:
            self.tls = ClientTls(ca=ca, cert=cert, key=key, insecure_skip_verify=self._skip)
        except ValueError as error:
            raise BadCertificate(str(error)) from None
        self._settings = Tls(ca, cert, key, self._skip) if self._is_configured else None

    def _reload(self) -> None:
        self._load()
        self.changed(self.tls)

    def dial(self, target: Target) -> Channel:
        ping, pong = keepalive(self._keepalive, self._keepalive_timeout)
        return open_channel(target, self._settings, DIAL_SECONDS, ping, pong, ping_idle=self._idle)


def _check_common_name(path: str, pem: bytes) -> None:
    """Reject a client certificate with a Common Name: the cluster would treat the proxy as that user."""
    from cryptography import x509
    from cryptography.x509.oid import NameOID

    try:
        subject = x509.load_pem_x509_certificate(plain_pem(pem)).subject
        names = subject.get_attributes_for_oid(NameOID.COMMON_NAME)
    except ValueError as error:
        raise BadCertificate(str(error)) from None
    if names and names[0].value:
        raise BadCertificate(f"cert has non empty Common Name ({names[0].value!s}): {path}")


def _own_dial(files: Files, serving: TlsConfig | None) -> Dial:
    """Return a function that dials the proxy's own advertised address."""

    def dial(target: Target) -> Channel:
        if serving is None:
            return open_channel(target, None, DIAL_SECONDS)
        cert, key = files.read(serving.cert_file), files.read(serving.key_file)
        ca = files.read(serving.trusted_ca_file) if serving.trusted_ca_file else None
        return open_channel(target, Tls(ca, cert, key, serving.self_signed), DIAL_SECONDS)

    return dial
