"""Context variables that end with their block."""

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar


class BlockValue[T]:
    """Tasks and threads can inherit a context and outlive the block, so all copies share a cell that is emptied on exit."""

    def __init__(self, name: str) -> None:
        self._cell: ContextVar[list[T] | None] = ContextVar(name, default=None)

    def get(self) -> T | None:
        return next(iter(self._cell.get() or ()), None)

    @contextmanager
    def bind(self, value: T) -> Iterator[None]:
        cell = [value]
        before = self._cell.set(cell)
        try:
            yield
        finally:
            cell.clear()
            self._cell.reset(before)
