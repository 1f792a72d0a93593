"""Distributed locks with fencing tokens, backed by a Lockstep cluster.

    with lockstep.lock("/orders/42") as grant:
        store.write(order, grant.token, grant.floor)

`async with` is also supported. `lock` uses the default client, which reads the same configuration as the `lockstep` CLI.
"""

import sys

if sys.version_info < (3, 15):  # PYTHONPATH bypasses the installer's check
    raise ImportError(f"lockstep requires Python 3.15 or later, but this is Python {sys.version.split()[0]}")

from ._acquire_record import Fence
from ._barriers import DoubleBarrier, Gate
from ._client import Client, client
from ._config import Config
from ._connection_state import ConnectionState
from ._errors import (
    Closed, ConfigError, Deadlock, Denied, Error, Exhausted, LockLost, NotAcquired, Rejected, RunRejected, Unavailable, ValueChanged,
)
from ._fencing_sql import fencing_sql
from ._grant import Grant, Lost
from ._group import Freeze, Frozen, Group
from ._group_view import Member, View
from ._lease import Lease
from ._lock import Lock, current_grant
from ._membership import Ended, Join, Membership
from ._once import current_run_id
from ._rate import Charge, RateLimiter, RateResult
from ._reads import Leader, LockState, Party, Value
from ._runs import Run, Schedule
from ._watch import Watch
from ._watch_stream import Event

__all__ = [
    "Charge", "Client", "Closed", "Config", "ConfigError", "ConnectionState", "Deadlock", "Denied", "DoubleBarrier", "Ended", "Error",
    "Event", "Exhausted", "Fence", "Freeze", "Frozen", "Gate", "Grant", "Group", "Join", "Leader", "Lease", "Lock", "LockLost", "LockState",
    "Lost", "Member", "Membership", "NotAcquired", "Party", "RateLimiter", "RateResult", "Rejected", "Run", "RunRejected", "Schedule",
    "Unavailable", "Value", "ValueChanged", "View", "Watch", "client", "current_grant", "current_run_id", "fencing_sql", "lock",
]

lock = client.lock
