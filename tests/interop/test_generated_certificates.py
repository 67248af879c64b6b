"""`--auto-tls` puts the same names into its certificate as etcd."""

from __future__ import annotations

from contextlib import closing
from pathlib import Path

import pytest
from cryptography import x509

from tests.interop.tls_servers import TlsServer
from tests.support.ports import free_port


def test_a_generated_certificate_names_hosts_with_and_without_a_port(
    mainetcd: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    names = []
    for executable, directory in ((None, tmp_path / "ours"), (mainetcd, tmp_path / "go")):
        directory.mkdir()
        monkeypatch.chdir(directory)  # where the sockets go
        urls = f"https://127.0.0.1:{free_port()},unixs://bare.sock,unixs://numbered.sock:1"
        with closing(TlsServer(executable, directory, auto_tls="true", listen_client_urls=urls)):
            pem = (directory / "data/fixtures/client/cert.pem").read_bytes()
        extensions = x509.load_pem_x509_certificate(pem).extensions
        alternatives = extensions.get_extension_for_class(x509.SubjectAlternativeName).value
        names.append({str(name.value) for name in alternatives})
    assert names[0] == names[1] == {"127.0.0.1", "bare.sock", "numbered.sock"}
