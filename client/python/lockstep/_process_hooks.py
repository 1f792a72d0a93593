"""Releases locks when the interpreter exits, and abandons them in a forked child."""

import atexit
import importlib
import multiprocessing
import os
import sys
from contextlib import suppress

from ._core import live_cores, own_cores


def _after_fork() -> None:
    for core in live_cores.copy():
        core.abandon_after_fork(just_forked=True)


class _ExitHook:
    """Releases locks after all other exit handlers, which may still be using them.

    Handlers run in reverse order, so those that predate a lazy or local import of this package run after this one.
    The release therefore waits until atexit drops the only reference to the hook, which it does after the last handler.
    """

    is_exiting = had_children = False

    def __call__(self) -> None:
        self.is_exiting = True
        # multiprocessing's handler terminates daemon processes, but not the commands that they have started.
        self.had_children = bool(multiprocessing.active_children())
        for core in own_cores():
            for call in core.calls.copy():
                if not call.granted:  # a later handler may join the thread that is waiting
                    call.interrupt("the interpreter is exiting", "closed")

    def __del__(self) -> None:
        if self.is_exiting and not sys.is_finalizing():
            with suppress(KeyboardInterrupt):
                had_children = self.had_children or bool(multiprocessing.active_children())  # a later handler may have started one
                for core in own_cores():
                    core.release_at_exit(had_children=had_children)


def register_exit_hook_in_child() -> None:
    """A child that multiprocessing has forked starts without exit handlers."""
    if multiprocessing.parent_process():
        atexit.register(_ExitHook())


# This registers multiprocessing's handler first, so that the hook runs before it and still sees the children.
# An import statement could be lazy.
importlib.import_module("multiprocessing.util")
atexit.register(_ExitHook())
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_after_fork)
