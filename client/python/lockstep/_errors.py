"""The errors of the package."""


class Error(Exception):
    """The base of all errors. `reason` is the service's word for it, such as "timed_out", or empty."""

    def __init__(self, message: str, reason: str = "") -> None:
        super().__init__(message)
        self.reason = reason


class ConfigError(Error):
    """Options, variables, files or certificates are unusable, or belong to another cluster."""


class Unavailable(Error):
    """No node has served the request in time."""


class LockLost(Error):
    """The program must not rely on the lock any longer."""


class Refused(Error):
    """The service has refused the request."""


class NotAcquired(Refused):
    """Others have the lock, and the wait is over. A later attempt may succeed."""


class Denied(Refused):
    """The credentials are not valid, or their principal lacks a right."""


class Exhausted(Refused):
    """The request exceeds a quota or a limit."""


def refusal(status: int, message: str, reason: str) -> Refused:
    """Returns the error for an HTTP status."""
    return {401: Denied, 403: Denied, 409: NotAcquired, 429: Exhausted}.get(status, Refused)(message, reason)
