"""A watch, as the program sees it."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable
from typing import Generic, TypeVar

from ._call import Call
from ._core import Core
from ._errors import Closed
from ._merge import Merge
from ._router import Target
from ._subscription import Event

T = TypeVar("T")


class _Next(Call[None]):
    def deadline(self) -> float:
        return math.inf


class Watch(Generic[T]):
    """An iterator for `for` and `async for`, and a context manager. It waits through outages, and has one reader at a time."""

    def __init__(self, client: object, core: Core, path: str, recursive: bool, select: Callable[[Event], Iterable[T]]) -> None:
        self._client, self._core, self._select = client, core, select
        self._reader = Merge(core, (path, recursive))
        self._target = Target(core.router, path)
        self._pending = self._fetch()

    def close(self) -> None:
        """Ends the iteration. Any thread may call it."""
        self._reader.closed = True
        if not self._core.inherited():
            self._core.loop.call(self._reader.leave)

    __del__ = close

    def __enter__(self) -> Watch[T]:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    __iter__ = __aiter__ = __enter__

    def __next__(self) -> T:
        while not self._reader.closed:
            self._next().wait()
            for item in self._take():
                return item
        raise StopIteration

    async def __anext__(self) -> T:
        while not self._reader.closed:
            await self._next().wait_async()
            for item in self._take():
                return item
        raise StopAsyncIteration

    def _fetch(self) -> Call[None]:
        reader = self._reader
        return _Next(self._core, self._target).start(lambda _: reader.fill())

    def _next(self) -> Call[None]:
        if self._core.inherited():
            raise Closed("the watch belongs to the parent process: begin a new one", "forked")
        if self._pending.done.is_set and not self._pending.error and not self._reader.events:
            self._pending = self._fetch()
        return self._pending

    def _take(self) -> Iterable[T]:
        return self._select(self._reader.events.popleft()) if self._reader.events else ()
