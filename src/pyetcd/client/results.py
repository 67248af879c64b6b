"""The results of key-value calls and watches."""

from typing import Any, Literal, NamedTuple


class KeyValue(NamedTuple):
    """A key as stored. `version` counts its puts since it was created, and `lease` is 0 if it has none."""

    key: bytes
    value: bytes
    create_revision: int
    mod_revision: int
    version: int
    lease: int

    @property
    def text(self) -> str:
        """The value, decoded as UTF-8."""
        return self.value.decode()

    @property
    def key_text(self) -> str:
        """The key, decoded as UTF-8."""
        return self.key.decode()

    def json(self) -> Any:
        """Parse the value as JSON. An error names the key."""
        import json

        try:
            return json.loads(self.value)
        except json.JSONDecodeError as error:
            cause = f"the value of {self.key!r} is no JSON: {error.msg}"
            raise json.JSONDecodeError(cause, error.doc, error.pos) from None
        except UnicodeDecodeError as error:
            error.reason += f" in the value of {self.key!r}"
            raise


class RangeResult(NamedTuple):
    """Some keys of a range. `total` counts the whole range, and `more` says that a limit cut it short.

    It is true if the range has any key. Like all results it is a tuple of its fields, so `len` and `for`
    belong on `items`, and `count` is the tuple's method.
    """

    revision: int
    items: list[KeyValue]
    total: int
    more: bool

    def __bool__(self) -> bool:
        return self.total > 0 or bool(self.items)

    @property
    def first(self) -> KeyValue | None:
        """The first key, or None if there is none."""
        return self.items[0] if self.items else None


class PutResult(NamedTuple):
    """The revision of a put and, with `previous=True`, what it replaced."""

    revision: int
    previous: KeyValue | None


class DeleteResult(NamedTuple):
    """The number of deleted keys and, with `previous=True`, their last state. It is true if any existed."""

    revision: int
    deleted: int
    previous: list[KeyValue]

    def __bool__(self) -> bool:
        return self.deleted > 0


class Event(NamedTuple):
    """A change of one key. A deletion has an empty value. `previous` needs a watch with `previous=True`."""

    type: Literal["put", "delete"]
    kv: KeyValue
    previous: KeyValue | None

    @property
    def key(self) -> bytes:
        """The key that has changed."""
        return self.kv.key

    @property
    def value(self) -> bytes:
        """The new value."""
        return self.kv.value

    @property
    def key_text(self) -> str:
        """The key, decoded as UTF-8."""
        return self.kv.key_text

    @property
    def text(self) -> str:
        """The new value, decoded as UTF-8."""
        return self.kv.text

    @property
    def revision(self) -> int:
        """The revision of the change."""
        return self.kv.mod_revision

    def json(self) -> Any:
        """Parse the value as JSON. A deletion has no value, and gives None."""
        return None if self.type == "delete" else self.kv.json()


class Change(NamedTuple):
    """A step of a mirror to `revision`. Each event has the key's `previous` state, or None if it is new.

    It is one transaction, unless it is `merged`. Then it is the difference between two states, and omits
    the values in between.
    """

    revision: int
    events: tuple[Event, ...]
    merged: bool
