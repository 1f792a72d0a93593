"""Native threading and polling primitives, unaffected by gevent or eventlet monkey patching in any import order."""

import importlib
import sys
from typing import Any


def _unpatched(module: str, name: str) -> Any:
    gevent, eventlet = sys.modules.get("gevent.monkey"), sys.modules.get("eventlet.patcher")
    try:
        if eventlet and eventlet.already_patched:
            return getattr(eventlet.original(module), name)
        return gevent.get_original(module, name) if gevent else getattr(importlib.import_module(module), name)
    except AttributeError:  # Windows has no poll
        return None


start_thread = _unpatched("_thread", "start_new_thread")
allocate_lock = _unpatched("_thread", "allocate_lock")
thread_id = _unpatched("_thread", "get_ident")
poll = _unpatched("select", "poll")
select = _unpatched("select", "select")
# Neither library patches the module below `socket`.
sockets: Any = importlib.import_module("_socket")


def socket_pair() -> Any:
    """Returns two connected sockets that never block."""
    pair = (sockets if hasattr(sockets, "socketpair") else importlib.import_module("socket")).socketpair()
    for end in pair:
        end.setblocking(False)
    return pair
