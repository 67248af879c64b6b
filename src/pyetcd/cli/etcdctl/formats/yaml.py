"""`-w yaml`: prints the data of `-w json` as YAML, with the same names in the same order.

`---` separates several responses.
"""

from __future__ import annotations

from pyetcd.cli.etcdctl.formats.json import JsonPrinter
from pyetcd.cli.etcdctl.formats.output import emit
from pyetcd.proto.decoding.json_text import Json
from pyetcd.proto.decoding.yaml_text import document
from pyetcd.proto.lite import Message


class YamlPrinter(JsonPrinter):
    _shown = False

    def show(self, value: Json) -> None:
        emit(("---\n" if self._shown else "") + document(value))
        self._shown = True

    def get(self, answer: Message) -> None:
        self.show(answer)
