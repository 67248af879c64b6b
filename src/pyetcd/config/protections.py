"""Refuses settings that ask for a protection which the member would not apply.

A side that uses only `http://` and `unix://` URLs has chosen to do without TLS, and is not refused for it.
"""

from __future__ import annotations

from collections.abc import Mapping
from operator import attrgetter
from typing import Final

from pyetcd.config.flag_table import BY_NAME
from pyetcd.config.server_config import ServerConfig

# The flags that restrict who may connect.
CLIENT_CHECKS: Final = (
    "client-cert-auth",
    "trusted-ca-file",
    "client-crl-file",
    "client-cert-allowed-hostname",
)
PEER_CHECKS: Final = (
    "peer-client-cert-auth",
    "peer-trusted-ca-file",
    "peer-crl-file",
    "peer-cert-allowed-cn",
    "peer-cert-allowed-hostname",
)
PROTECTIONS: Final = (*CLIENT_CHECKS, *PEER_CHECKS, "cipher-suites", "tls-min-version", "initial-auth")


def cancelled(config: ServerConfig) -> str:
    """Return which protection another setting cancels, and the remedy, or an empty string."""
    sides = (("", config.client_tls, CLIENT_CHECKS), ("peer-", config.peer_tls, PEER_CHECKS))
    for prefix, tls, checks in sides:
        if not _would_matter(config, checks[0]):
            continue
        asked = [f"--{flag}" for flag in checks if _is_set(config, flag)]
        if tls.allowed_cns:
            asked.append("allowed-cn")  # for clients, only a configuration file has it
        if asked and tls.auto_tls and tls.is_empty:
            return (
                f"{asked[0]} has no effect with --{prefix}auto-tls, which admits everybody: "
                f"set --{prefix}cert-file and --{prefix}key-file instead, or remove {asked[0]}"
            )
        if asked and not tls.requires_certificates:
            return (
                f"{asked[0]} has no effect, because nobody is asked for a certificate: "
                f"set --{prefix}trusted-ca-file, or remove {asked[0]}"
            )
        is_narrowed = tls.trusted_ca_file or tls.allowed_cns or tls.allowed_hostnames
        if tls.client_cert_auth and not is_narrowed and not (prefix and config.discovery.srv):
            return (
                f"--{checks[0]} would admit a certificate of any authority that this system trusts: "
                f"set --{prefix}trusted-ca-file to your own authority's"
            )
    return _cancelled_initial_auth(config)


def _cancelled_initial_auth(config: ServerConfig) -> str:
    if config.initial_root_password_file:
        return (
            "" if config.initial_auth else "--initial-root-password-file has no effect without --initial-auth"
        )
    names_users = config.client_tls.client_cert_auth and any(
        url.is_secure for url in config.listen_client_urls
    )
    if config.initial_auth and not names_users:
        return (
            "with --initial-auth, root could never log in: "
            "set --initial-root-password-file, or serve https with --client-cert-auth"
        )
    return ""


def lacking(config: ServerConfig, ignored: Mapping[str, object]) -> str:
    """Return a flag whose `ignored` value asks for a protection that `config` lacks, or an empty string."""
    for flag in PROTECTIONS:
        is_applied = _is_set(config, flag) or _is_implied(config, flag)
        if _asks_for(flag, ignored.get(flag)) and not is_applied and _would_matter(config, flag):
            return flag
    return ""


def _asks_for(flag: str, value: object) -> bool:
    """Return whether this value of a flag in PROTECTIONS is stricter than its default."""
    return bool(value) and value != attrgetter(BY_NAME[flag].field)(ServerConfig())


def _is_set(config: ServerConfig, flag: str) -> bool:
    return _asks_for(flag, attrgetter(BY_NAME[flag].field)(config))


def _is_implied(config: ServerConfig, flag: str) -> bool:
    if flag == "client-cert-auth":
        return config.client_tls.requires_certificates
    return flag == "peer-client-cert-auth" and config.peer_tls.requires_certificates


def _would_matter(config: ServerConfig, flag: str) -> bool:
    """Return whether a port to which this flag applies uses TLS. Authentication matters without it."""
    if flag == "initial-auth":
        return True
    clients = (*config.listen_client_urls, *config.listen_client_http_urls, *config.listen_metrics_urls)
    urls = () if flag in PEER_CHECKS else clients
    if flag not in CLIENT_CHECKS:
        urls += config.listen_peer_urls
    return any(url.is_secure for url in urls)
