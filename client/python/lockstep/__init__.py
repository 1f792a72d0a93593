"""Distributed locks with fencing tokens, from a Lockstep cluster.

    with lockstep.lock("/orders/42") as grant:
        store.write(order, grant.token, grant.floor)

`async with` works, too. The package finds the cluster as the command `lockstep` does.
"""

from ._client import Client, Lock
from ._config import Config
from ._errors import ConfigError, Denied, Error, Exhausted, LockLost, NotAcquired, Refused, Unavailable
from ._grant import Fence, Grant

__all__ = [
    "Client", "Config", "ConfigError", "Denied", "Error", "Exhausted", "Fence", "Grant", "Lock", "LockLost", "NotAcquired",
    "Refused", "Unavailable", "lock",
]

lock = Client().lock
