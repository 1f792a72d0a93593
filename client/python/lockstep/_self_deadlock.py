"""Fails a request that waits for a lost lock which its own thread or task keeps. This runs in the background thread.

It does not fail before that lock's margin ends, because the caller may have dropped the grant, or passed it to a worker.
"""

from functools import partial

from ._errors import Deadlock
from ._lock_call import LockCall


def watch_for_self_deadlock(call: LockCall) -> None:
    """Called while the request is queued. It is idempotent."""
    if call.spec.detached or call in call.callers[0].on_overdue:
        return
    is_checking = False

    async def fail_if_still_blocked() -> None:
        nonlocal is_checking
        is_checking = True
        await call.core.collector.collect(lambda: _find_overdue_blocker(call) is not None)
        is_checking = False
        if own := _find_overdue_blocker(call):
            problem = f"this call would wait for its caller's lost lock {own.spec.paths[0]}, because {own.describe_holder()}"
            call.fail(Deadlock(f"{call.spec.paths[0]}: {problem}: release it first, or wait with detached=True", "deadlock"))

    def check() -> None:
        if not is_checking and _find_overdue_blocker(call):
            call.core.loop.spawn(fail_if_still_blocked())

    for caller in call.callers:
        caller.on_overdue[call] = partial(call.core.post, check)
    check()


def _find_overdue_blocker(call: LockCall) -> LockCall | None:
    if call.done.is_set or call.stopped or call.record.fences:
        return None
    for own in (own for caller in call.callers for own in caller.overdue_calls.copy()):
        needs_caller = own.is_in_use() and (own.in_block or own.has_bare_grant)  # a running job ends by itself
        is_same_cluster = not own.core.is_inherited() and not own.core.endpoints.isdisjoint(call.core.endpoints)
        if needs_caller and is_same_cluster and own.record.held_tokens and own.spec.overlaps(call.spec):
            return own
    return None
