"""Logs each call's `:authority` in Go's format when `GODEBUG=http2debug=2` is set.

This helps to find a wrong host name in a client, a proxy or a certificate. Go also logs frames and other
headers under this setting. They are left out because they would reveal tokens.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping
from typing import Final

from pyetcd._native import Meta
from pyetcd.base.gotext import quote
from pyetcd.base.logs.texts import abridged
from pyetcd.server.port.dispatch import Admit, OpenStream, Stream

VARIABLE: Final = "GODEBUG"
SETTING: Final = "http2debug=2"


def is_asked_for(environment: Mapping[str, str]) -> bool:
    return SETTING in environment.get(VARIABLE, "").split(",")


class Authorities:
    """Logs incoming calls. `write` takes one line."""

    def __init__(self, write: Callable[[str], object]) -> None:
        self._write = write

    def _note(self, meta: Meta) -> None:
        when = time.strftime("%Y/%m/%d %H:%M:%S")
        name = quote(abridged(meta.authority))
        self._write(f'{when} http2: decoded hpack field header field ":authority" = {name}\n')

    def admission(self, others: Callable[[], Admit | None]) -> Callable[[], Admit | None]:
        """Return an admission check for unary calls that logs the call and then runs `others`."""

        def noted(method: str, payload: bytes, meta: Meta) -> None:
            self._note(meta)
            admit = others()
            if admit is not None:
                admit(method, payload, meta)

        return lambda: noted

    def streams(self, openers: Mapping[str, OpenStream]) -> dict[str, OpenStream]:
        return {path: self._noted(opener) for path, opener in openers.items()}

    def _noted(self, opener: OpenStream) -> OpenStream:
        def opened(call: int, meta: Meta) -> Stream:
            self._note(meta)
            return opener(call, meta)

        return opened
