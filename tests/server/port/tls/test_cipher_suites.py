"""The cipher suites that are served when some of the configured ones are unsupported."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from pyetcd.config.server_config import ServerConfig, TlsConfig
from pyetcd.server.port.tls.certificates import BadCertificate, Certificates
from pyetcd.store.storage.files import OsFiles

CERTS = Path(__file__).parents[3] / "native" / "certs"
SIDE = TlsConfig(cert_file=str(CERTS / "server.pem"), key_file=str(CERTS / "server.key"))
WITH_CBC = "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA"
WITH_GCM = "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256"


@pytest.mark.parametrize("highest", ["", "TLS1.2"])
def test_nothing_is_served_if_no_configured_cipher_suite_is_supported(highest: str) -> None:
    """Else all others would be served, which nobody has asked for."""
    config = replace(ServerConfig(), cipher_suites=(WITH_CBC,), tls_max_version=highest)
    certificates = Certificates(OsFiles(), config)
    with pytest.raises(BadCertificate, match=r"none of the cipher suites .* name one with AES_128_GCM"):
        certificates.serve(SIDE, check_address=False)
    with pytest.raises(BadCertificate, match="none of the cipher suites"):
        certificates.dial(SIDE, "")


def test_the_supported_cipher_suites_are_served() -> None:
    config = replace(ServerConfig(), cipher_suites=(WITH_CBC, WITH_GCM))
    assert Certificates(OsFiles(), config).serve(SIDE, check_address=False)
