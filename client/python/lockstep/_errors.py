"""Exception types."""

import unicodedata

_JOINERS = "\u200c\u200d"  # needed for some languages and emoji


def escape_control(text: str) -> str:
    """Escapes control and formatting characters, with which another client's text could forge log lines. It is idempotent."""
    return text if text.isprintable() else "".join(map(_escape_character, text))


def _escape_character(character: str) -> str:
    if character.isprintable() or character in _JOINERS or unicodedata.category(character) == "Zs":
        return character
    return character.encode("unicode_escape").decode()


class Error(Exception):
    """Base class for Lockstep errors. `reason` is a machine-readable code such as "timed_out", and may be empty.

    Control characters in the message are escaped, so it is safe to log.
    """

    def __init__(self, message: str, reason: str = "") -> None:
        super().__init__(escape_control(str(message)))
        self.reason = reason


class ConfigError(Error):
    """The configuration or certificates are invalid, or belong to a different cluster."""


class Unavailable(Error):
    """The cluster did not respond in time, so a write may have taken effect.

    If `reason` is "circuit_open", the request was not sent because of a known outage. If it is "unknown_outcome", access was
    denied before the client could learn the outcome.
    """


class Closed(Error):
    """The client is closed."""


class LockLost(Error):
    """The lock was lost. The application must stop using the protected resource."""


class Rejected(Error):
    """The server rejected the request."""


class NotAcquired(Rejected):
    """The lock or permits were not available within the wait time. A retry may succeed."""


class Deadlock(NotAcquired):
    """The request would deadlock, either with its own caller or with other clients."""


class RunRejected(Rejected):
    """The job's history prevents the run. The reason is "failed", "unfinished" or "run_too_old"."""


class ValueChanged(Rejected):
    """The value's version does not match the expected version."""


class Denied(Rejected):
    """Authentication failed, or the principal does not have the required permission."""


class Exhausted(Rejected):
    """The request exceeds a quota or a limit."""


_ERRORS_BY_REASON: dict[str, type[Error]] = {
    "": Unavailable, "not_bound": Unavailable, "too_slow": Unavailable, "deadlock": Deadlock, "wait_die": Deadlock,
    "version_mismatch": ValueChanged, "moved": Rejected, "moving": Rejected, "adopted": NotAcquired,
    "already_run": Rejected, "run_active": Rejected, "run_unknown": Rejected, "run_too_old": RunRejected,
}
_ERRORS_BY_CODE: dict[str, type[Error]] = {
    "unauthenticated": Denied, "permission_denied": Denied, "aborted": NotAcquired, "resource_exhausted": Exhausted,
    "invalid_argument": Rejected, "failed_precondition": Rejected, "not_found": Rejected,
}


def error_from_code(code: str, message: str, reason: str) -> Error:
    """Maps a Connect error code to a client error."""
    return _ERRORS_BY_REASON.get(reason, _ERRORS_BY_CODE.get(code, Unavailable))(message, reason)


def mark_outcome_unknown(error: Error) -> Error:
    """Returns the error for a write that may have taken effect. A denial would imply that it did not."""
    if not isinstance(error, Denied):
        return error
    return Unavailable(f"the request may have taken effect before access was denied: {error}", "unknown_outcome")


def is_outage(error: Error) -> bool:
    """Reports whether a retry may succeed. After `mark_outcome_unknown`, it would only be denied."""
    return isinstance(error, Unavailable) and error.reason != "unknown_outcome"


def copy_error(error: Error) -> Error:
    """Copies a stored error, because raising the original would keep the caller's frames and grants alive."""
    return type(error)(str(error), error.reason)
