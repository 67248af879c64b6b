"""A dataclass or a pydantic model that follows a prefix. `client.models` builds it from a mirror's values."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import partial
from operator import itemgetter
from typing import NamedTuple, Self

from pyetcd.client import forks
from pyetcd.client.aio import runtime
from pyetcd.client.aio.callbacks import call_back, checked
from pyetcd.client.aio.key_space import PagedKeySpace
from pyetcd.client.aio.mirror import AsyncMirror
from pyetcd.client.aio.mirror_state import AsyncChanges
from pyetcd.client.aio.owned import Owned, drops_on_error
from pyetcd.client.arguments import Data, to_bytes, to_wait
from pyetcd.client.errors import BadSetting, Compacted
from pyetcd.client.log import logger
from pyetcd.client.models import Model, Refused, Values
from pyetcd.client.results import KeyValue
from pyetcd.net.dialing import Deadline

_PAGE_SIZE = 1000


class _State[T](NamedTuple):
    current: T
    good: Values  # from which `current` was built
    stored: Values
    reasons: Mapping[str, str]  # for each stored value that is bad


class AsyncSettings[T](Owned):
    """The settings under a prefix, which stay current until this or its client is closed."""

    def __init__(
        self,
        client: PagedKeySpace,
        prefix: Data,
        model: type[T],
        on_change: Callable[[T], object] | None,
        on_error: Callable[[BadSetting], object] | None,
        timeout: float | None,
    ) -> None:
        self._client, self._prefix, self._model = client, to_bytes(prefix, "prefix"), Model(model)
        self._on_change, self._on_error = checked(on_change, "on_change"), checked(on_error, "on_error")
        self._names = {self._prefix + name.encode(): name for name in self._model.fields}
        self._mirror = runtime._unstarted(AsyncMirror, client, prefix, None, _PAGE_SIZE, timeout)
        self._state: _State[T] | None = None
        self._unfollowed = [True]  # in this process; popping is atomic, so only one follower starts
        super().__init__()

    @property
    def current(self) -> T:
        """The settings, with the last good value of each key. A change makes a new instance."""
        return self._loaded().current

    @property
    def errors(self) -> dict[str, str]:
        """Each key whose stored value is not in use, and why."""
        return {self._key_of(name): reason for name, reason in self._loaded().reasons.items()}

    @property
    def connected(self) -> bool:
        """Whether a member is sending the changes."""
        return self._mirror.connected

    async def wait_revision(self, revision: int, timeout: float | None = None) -> bool:
        """Wait until `current` and `errors` have reached `revision`. Return False after `timeout`."""
        deadline, mirror = Deadline(to_wait(timeout)), self._mirror
        return await mirror.wait_revision(revision, timeout) and await mirror._state().wait_until(
            lambda: self._loaded().stored == _values(self._items()), deadline
        )

    @drops_on_error
    async def close(self) -> None:
        """Stop following the store. `current` keeps its last value."""
        self._note_use()
        await self._mirror.close()

    async def _leave_block(self, *, has_raised: bool) -> None:
        await self.close()

    def _drop(self) -> None:
        self._mirror._drop()

    def _key_of(self, name: str) -> str:
        return self._prefix.decode(errors="backslashreplace") + name

    def _items(self) -> dict[str, KeyValue]:
        keys = self._mirror.snapshot()
        return {name: keys[key] for key, name in self._names.items() if key in keys}

    def _loaded(self) -> _State[T]:
        """Return the state. In a forked child, blocking settings start again first."""
        forks.notice()
        if self._unfollowed:
            self._restart()
        if self._unfollowed or self._state is None:
            raise RuntimeError("the settings have not been loaded yet: they must be awaited")
        return self._state

    async def _start(self) -> Self:
        forks.notice()
        self._note_use()
        return await self._load() if self._unfollowed else self

    @drops_on_error
    async def _load(self) -> Self:
        self._client._connection.adopt(self)
        await self._mirror._start()
        items = self._items()
        if self._state is None:
            good = await self._last_good(items)
            self._state = _State(self._model.build(good), good, good, {})
        found = self._advance(_values(items))
        with suppress(IndexError):
            self._unfollowed.pop()
            runtime.spawn(partial(self._follow, self._mirror.changes(), found), "pyetcd-settings")
        return self

    async def _last_good(self, items: dict[str, KeyValue]) -> Values:
        """Take bad keys back to earlier versions, or to their defaults, until the model accepts them."""
        model = self._model
        while refusal := model.refusal(_values(items)):
            steps: list[tuple[bool, bool, int, dict[str, KeyValue]]] = []
            for name in items.keys() & (refusal.reasons or items).keys():
                without = {other: item for other, item in items.items() if other != name}
                earlier = await self._version_before(items[name])
                if earlier is None and model.fields[name]:
                    continue
                step = without | {name: earlier} if earlier else without
                after = model.refusal(_values(step))
                # A check of the whole model names no key. Suspect one that matters, and spoil no good one.
                matters = after is None or model.refusal(_values(without)) is None
                steps.append((matters, not (after and after.reasons), items[name].mod_revision, step))
            if not steps:
                name, reason = next(iter(refusal.reasons.items()), ("", str(refusal)))
                raise BadSetting(self._key_of(name), reason)
            items = max(steps, key=itemgetter(0, 1, 2))[3]
        return _values(items)

    async def _version_before(self, item: KeyValue) -> KeyValue | None:
        with suppress(Compacted):
            return (await self._client.range(item.key, revision=item.mod_revision - 1)).first
        return None

    def _advance(self, stored: Values) -> list[BadSetting]:
        """Take the stored values, as far as they are good. Return what is newly found bad."""
        before = self._state
        assert before is not None, "`_load` has set it"
        try:
            good, reasons = self._model.settle(before.good, stored, before.reasons)
            current = before.current if good == before.good else self._model.build(good)
        except Refused as refusal:  # a check of the model depends on more than the values
            changed = [name for name in self._model.fields if stored.get(name) != before.good.get(name)]
            current, good, reasons = before.current, before.good, dict.fromkeys(changed, str(refusal))
        self._state = _State(current, good, stored, reasons)
        return [
            BadSetting(self._key_of(name), reason)
            for name, reason in reasons.items()
            if name not in before.reasons or stored.get(name) != before.stored.get(name)
        ]

    async def _follow(self, changes: AsyncChanges, found: list[BadSetting]) -> None:
        await self._report(found)
        stored: dict[str, bytes] = {}
        async for change in changes:
            for event in change.events:
                if (name := self._names.get(event.key)) and event.type == "put":
                    stored[name] = event.value
                elif name:
                    del stored[name]
            before = self.current
            found = self._advance(stored.copy())
            self._mirror._state().wake_readers()
            await self._report(found)
            if self._on_change is not None and self.current != before:
                await call_back(self._on_change, self.current, "on_change of the settings has failed")

    async def _report(self, found: list[BadSetting]) -> None:
        for error in found:
            logger().warning("%s; the last good value stays in use", error)
            if self._on_error is not None:
                await call_back(self._on_error, error, "on_error of the settings has failed")

    def _abandon(self) -> None:
        """Do nothing: the client ends the mirror as it does any other."""

    async def _shut_down(self, deadline: Deadline) -> None:
        """Do nothing, for the same reason."""

    def _after_fork(self) -> None:
        self._unfollowed = [True]


def _values(items: Mapping[str, KeyValue]) -> Values:
    return {name: item.value for name, item in items.items()}
