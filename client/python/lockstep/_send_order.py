"""Sends a process's requests for a path in the order of its calls."""

from bisect import bisect_left, insort
from typing import Protocol, Self


class OrderedCall(Protocol):
    number: int

    def __lt__(self, other: Self) -> bool: ...

    def wake(self) -> None: ...


class SendOrder[Call: OrderedCall]:
    """A local queue for each path, in call order. A call waits for all earlier ones, except that shared calls pass each other."""

    def __init__(self) -> None:
        self._queues_by_path: dict[str, list[Call]] = {}
        self._non_shared_by_path: dict[str, list[Call]] = {}
        self._entries: dict[Call, tuple[tuple[str, ...], bool]] = {}

    def enqueue(self, call: Call, paths: tuple[str, ...], *, shared: bool = False) -> None:
        if call not in self._entries:
            self._entries[call] = paths, shared
            for path in paths:
                insort(self._queues_by_path.setdefault(path, []), call)
                if not shared:
                    insort(self._non_shared_by_path.setdefault(path, []), call)

    def dequeue(self, call: Call) -> None:
        paths, shared = self._entries.pop(call, ((), False))
        for path in paths:
            queue = self._queues_by_path[path]
            index = _remove_from_queue(self._queues_by_path, path, call)
            if not shared and _remove_from_queue(self._non_shared_by_path, path, call) == 0:
                while index < len(queue) and self._entries[queue[index]][1]:  # the shared calls that it delayed
                    queue[index].wake()
                    index += 1
            if queue:
                queue[0].wake()

    def find_blocker(self, call: Call) -> Call | None:
        """Returns an earlier call that this one is waiting for, if any. Safe in any thread."""
        paths, shared = self._entries.get(call, ((), False))
        for path in paths:
            front = (self._non_shared_by_path if shared else self._queues_by_path).get(path, [])[:1]
            if front and front[0].number < call.number:
                return front[0]
        return None


def _remove_from_queue[Call: OrderedCall](queues: dict[str, list[Call]], path: str, call: Call) -> int:
    """Removes a call from a queue, and returns its former index."""
    queue = queues[path]
    index = 0 if queue[0] is call else bisect_left(queue, call)
    del queue[index]
    if not queue:
        del queues[path]
    return index
