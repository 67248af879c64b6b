"""As much of Cloud Storage's XML API as the archive uses, written from Google's documentation.

The usual emulator, fake-gcs-server, refuses an upload through that API.
"""

from __future__ import annotations

import json
import threading
from base64 import urlsafe_b64decode
from functools import cache
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, unquote, urlsplit
from xml.sax.saxutils import escape

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.hazmat.primitives.asymmetric.padding import PKCS1v15
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

PAGE_ENTRIES = 1000


@cache
def _private_key(owner: str) -> rsa.RSAPrivateKey:
    return rsa.generate_private_key(65537, 2048)


def service_account_key(owner: str = "archive") -> str:
    """Return a key as Google's console gives it. The server knows only the default owner."""
    pem = _private_key(owner).private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()).decode()
    key = {"private_key": pem, "private_key_id": "1", "client_email": f"{owner}@tests.invalid"}
    return json.dumps({"type": "service_account", **key}, indent=2)


class GoogleServer(ThreadingHTTPServer):
    request_queue_size = 128

    def __init__(self, bucket: str) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.bucket = bucket
        self.objects: dict[str, bytes] = {}
        self.refusals: dict[tuple[str, str], tuple[int, str]] = {}  # by method and name
        self.requests: list[tuple[str, str]] = []
        self.lock = threading.Lock()
        self.url = f"http://127.0.0.1:{self.server_port}"
        threading.Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()

    def server_close(self) -> None:
        self.shutdown()
        super().server_close()


class _Handler(BaseHTTPRequestHandler):
    server: GoogleServer

    def do_GET(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        url = urlsplit(self.path)
        bucket, _, name = (unquote(part) for part in url.path[1:].partition("/"))
        self.server.requests.append((self.command, name))
        if not self._is_authenticated():
            self._refuse(401, "AuthenticationRequired")
        elif bucket != self.server.bucket:
            self._refuse(404, "NoSuchBucket")
        elif not name:
            self._list(dict(parse_qsl(url.query)))
        elif (self.command, name) in self.server.refusals:
            self._refuse(*self.server.refusals[self.command, name])
        elif self.command == "PUT":
            self._put(name, body)
        elif (data := self.server.objects.get(name)) is None:
            self._refuse(404, "NoSuchKey")
        elif self.command == "DELETE":
            self.server.objects.pop(name, None)
            self._answer(204)
        else:
            self._get(data)

    do_PUT = do_DELETE = do_GET

    def _is_authenticated(self) -> bool:
        """Accept the JSON web token that a service account signs for itself."""
        signed, _, text = self.headers.get("Authorization", "").removeprefix("Bearer ").rpartition(".")
        key = _private_key("archive").public_key()
        try:
            key.verify(urlsafe_b64decode(f"{text}=="), signed.encode(), PKCS1v15(), SHA256())
        except InvalidSignature:
            return False
        return True

    def _put(self, name: str, body: bytes) -> None:
        """If-None-Match has no effect here, because Google applies it only to reads."""
        with self.server.lock:
            is_refused = self.headers.get("x-goog-if-generation-match") == "0" and name in self.server.objects
            if not is_refused:
                self.server.objects[name] = body
        if is_refused:
            self._refuse(412, "PreconditionFailed")
        else:
            self._answer(200)

    def _get(self, data: bytes) -> None:
        if "Range" not in self.headers:
            self._answer(200, data)
            return
        first, last = map(int, self.headers["Range"].removeprefix("bytes=").split("-"))
        last = min(last, len(data) - 1)
        if first > last:
            self._refuse(416, "InvalidRange")
        else:
            self._answer(206, data[first : last + 1], f"bytes {first}-{last}/{len(data)}")

    def _list(self, query: dict[str, str]) -> None:
        prefix = query.get("prefix", "")
        entries = {}
        for name, data in list(self.server.objects.items()):
            folder, slash, _ = name.removeprefix(prefix).partition("/")
            if name.startswith(prefix) and slash and "delimiter" in query:
                common = f"{prefix}{folder}/"
                entries[common] = f"<CommonPrefixes><Prefix>{escape(common)}</Prefix></CommonPrefixes>"
            elif name.startswith(prefix):
                facts = f"<Size>{len(data)}</Size><LastModified>2026-01-01T00:00:00.000Z</LastModified>"
                entries[name] = f"<Contents><Key>{escape(name)}</Key>{facts}</Contents>"
        after = query.get("continuation-token") or query.get("start-after", "")
        names = sorted(name for name in entries if name > after)
        page = "".join(entries[name] for name in names[:PAGE_ENTRIES])
        if len(names) > PAGE_ENTRIES:
            page += f"<NextContinuationToken>{escape(names[PAGE_ENTRIES - 1])}</NextContinuationToken>"
        self._answer(200, f"<ListBucketResult>{page}</ListBucketResult>".encode())

    def _refuse(self, status: int, code: str) -> None:
        self._answer(status, f"<Error><Code>{code}</Code></Error>".encode())

    def _answer(self, status: int, body: bytes = b"", content_range: str = "") -> None:
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.send_header("ETag", '"1"')
        self.send_header("Last-Modified", self.date_time_string())
        self.send_header("x-goog-generation", "1")
        if content_range:
            self.send_header("Content-Range", content_range)
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *arguments: object) -> None:
        """Be quiet."""
