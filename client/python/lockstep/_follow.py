"""Follows state that is derived from a watch. See "Recipes" in docs/internals/protocol.md."""

from collections.abc import Sequence
from typing import Protocol

from ._reads import Value
from ._watch_stream import Event

_NO_VALUE = Value(b"", 0, 0)


class FollowedState[T](Protocol):
    def apply_event(self, event: Event) -> None:
        """Applies a listed lock or a change. A "reset" event starts a new listing."""

    def take_report(self) -> Sequence[T]:
        """Returns the one item to yield, or nothing."""


class Follower[T]:
    """A selector for `Watch`. A listing can come from a node that lags behind, so it reports nothing until the watch is confirmed."""

    def __init__(self, state: FollowedState[T]) -> None:
        self._state = state
        self._is_listed = self._is_confirmed = False

    def __call__(self, event: Event) -> Sequence[T]:
        match event.kind:
            case "reset":
                self._is_listed = self._is_confirmed = False
            case "current":
                self._is_listed = True
            case "confirmed":
                self._is_confirmed = self._is_listed
        self._state.apply_event(event)
        return self._state.take_report() if self._is_confirmed else ()


class ValueState:
    """Reports a lock's value whenever it differs from the last report."""

    def __init__(self) -> None:
        self._value = _NO_VALUE
        self._reported: Value | None = None

    def apply_event(self, event: Event) -> None:
        if event.kind in ("listed", "value_set"):
            self._value = event.value
        elif event.kind in ("reset", "value_cleared"):
            self._value = _NO_VALUE

    def take_report(self) -> Sequence[Value]:
        previous, self._reported = self._reported, self._value
        return () if previous == self._value else (self._value,)
