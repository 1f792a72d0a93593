"""The errors of the package."""


class Error(Exception):
    """The base of all errors. `reason` is the service's word for it, such as "timed_out", or empty."""

    def __init__(self, message: str, reason: str = "") -> None:
        super().__init__(message)
        self.reason = reason


class ConfigError(Error):
    """Options, variables, files or certificates are unusable, or belong to another cluster."""


class Unavailable(Error):
    """No node has served the request in time. With the reason "circuit_open", nothing was sent: the service is known to be down."""


class Closed(Error):
    """The client is closed."""


class LockLost(Error):
    """The program must not rely on the lock any longer."""


class Rejected(Error):
    """The service has rejected the request."""


class NotAcquired(Rejected):
    """Others have the lock or the permits, and the wait is over. A later attempt may succeed."""


class Deadlock(NotAcquired):
    """The request would wait forever: for its own caller, or for others that wait for the caller."""


class RunRejected(Rejected):
    """The job's history prevents the run. The reason is "failed", "unfinished" or "run_too_old"."""


class ValueChanged(Rejected):
    """The value no longer has the version that the write expects."""


class Denied(Rejected):
    """The credentials are not valid, or their principal lacks a permission."""


class Exhausted(Rejected):
    """The request exceeds a quota or a limit."""


_BY_REASON: dict[str, type[Error]] = {
    "": Unavailable, "not_bound": Unavailable, "too_slow": Unavailable, "deadlock": Deadlock, "died": Deadlock, "version": ValueChanged,
    "moved": Rejected, "moving": Rejected, "adopted": NotAcquired,
    "already_run": Rejected, "run_active": Rejected, "run_unknown": Rejected, "run_too_old": RunRejected,
}
_BY_CODE: dict[str, type[Error]] = {
    "unauthenticated": Denied, "permission_denied": Denied, "aborted": NotAcquired, "resource_exhausted": Exhausted,
    "invalid_argument": Rejected, "failed_precondition": Rejected, "not_found": Rejected,
}


def error_for(code: str, message: str, reason: str) -> Error:
    """Returns the error for a code of the Connect protocol."""
    return _BY_REASON.get(reason, _BY_CODE.get(code, Unavailable))(message, reason)


def copy_error(error: Error) -> Error:
    """Raising a stored error itself would keep the caller's frames, and their grants, alive."""
    return type(error)(str(error), error.reason)
