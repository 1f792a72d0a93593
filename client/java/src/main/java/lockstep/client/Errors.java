package lockstep.client;

import java.util.HexFormat;
import java.util.Set;

/** Maps the server's reasons to exceptions. It mirrors gateway/httpapi/errors.go, so that all APIs classify a reason alike. */
final class Errors {
    private Errors() {}

    /** Returns the error in a response, or null. An {@link UnavailableException} means that a retry may succeed. */
    static LockstepException fromFrame(Json frame) {
        if (frame.has("rejection")) {
            Json rejection = frame.child("rejection");
            LockstepException error = fromReason(rejection.text("detail"), rejection.enumName("reason", "REASON_"));
            error.conflictingPath = rejection.child("holder").text("path");
            return error;
        }
        return frame.has("problem") ? fromProblem(frame.child("problem")) : null;
    }

    static LockstepException fromProblem(Json problem) {
        String reason = problem.enumName("code", "CODE_");
        return fromReason(problem.text("detail"), reason.equals("resource_exhausted") ? "busy" : reason);
    }

    static LockstepException fromReason(String message, String reason) {
        return switch (reason) {
            case "", "no_leader", "no_quorum", "unknown_outcome", "busy", "too_stale", "stopping", "not_joined", "incompatible_version",
                    "not_bound", "too_slow" -> new UnavailableException(message, reason);
            case "unauthenticated", "forbidden", "wrong_credential", "not_permitted" -> new DeniedException(message, reason);
            case "held", "timed_out", "adopted" -> new NotAcquiredException(message, reason);
            case "deadlock", "wait_die" -> new DeadlockException(message, reason);
            case "version_mismatch" -> new ValueChangedException(message, reason);
            case "quota", "resource_exhausted" -> new ExhaustedException(message, reason);
            case "run_too_old" -> new RunRejectedException(message, reason);
            case "invalid", "secret_reused", "cross_shard", "spread_root" -> new InvalidRequestException(message, reason);
            default -> new RejectedException(message, reason);
        };
    }

    /** Returns a new exception of the same type, so that threads never share one, and each sees its own stack trace. */
    static LockstepException copy(LockstepException error, String prefix) {
        String message = prefix + error.getMessage();
        String reason = error.reason();
        return switch (error) {
            case ClientClosedException _ -> new ClientClosedException(message);
            case ConfigException _ -> new ConfigException(message);
            case LockLostException _ -> new LockLostException(message, reason);
            case UnavailableException _ -> new UnavailableException(message, reason);
            case DeadlockException _ -> new DeadlockException(message, reason);
            case NotAcquiredException _ -> new NotAcquiredException(message, reason);
            case DeniedException _ -> new DeniedException(message, reason);
            default -> fromReason(message, reason);
        };
    }

    /** Returns the error for a write that may have taken effect. A denial would imply that it did not. */
    static LockstepException markOutcomeUnknown(LockstepException error) {
        if (!(error instanceof DeniedException)) {
            return error;
        }
        String message = "the request may have taken effect before access was denied: " + error.getMessage();
        return new UnavailableException(message, "unknown_outcome");
    }

    /** Reports whether a retry may succeed. After {@link #markOutcomeUnknown}, it would only be denied. */
    static boolean isOutage(LockstepException error) {
        return error instanceof UnavailableException && !error.reason().equals("unknown_outcome");
    }

    static boolean isBusy(Exception error) {
        return error instanceof UnavailableException outage && outage.reason().equals("busy");
    }

    /** Reports whether a request had no effect because of a range move, and should be retried. */
    static boolean isMove(LockstepException error) {
        return error instanceof RejectedException && (error.reason().equals("moved") || error.reason().equals("moving"));
    }

    static boolean isSessionGone(LockstepException error) {
        return Set.of("session_unknown", "session_expired", "wrong_credential").contains(error.reason());
    }

    /** Reports whether a request failed because its grant or lease has ended, or is being revoked. */
    static boolean isGrantGone(LockstepException error) {
        return error instanceof RejectedException
                && Set.of("lease_ended", "lease_unknown", "not_holder", "revoked").contains(error.reason());
    }

    /** Escapes control and formatting characters, with which another client's text could forge log lines. */
    static String escapeControls(String text) {
        var escaped = new StringBuilder();
        for (int i = 0; i < text.length(); i++) {
            char c = text.charAt(i);
            int type = Character.getType(c);
            boolean isJoiner = c == '\u200c' || c == '\u200d'; // some languages and emoji need these
            boolean isControl = type == Character.CONTROL || type == Character.LINE_SEPARATOR || type == Character.PARAGRAPH_SEPARATOR
                    || (type == Character.FORMAT && !isJoiner);
            if (isControl) {
                escaped.append("\\u").append(HexFormat.of().toHexDigits(c));
            } else {
                escaped.append(c);
            }
        }
        return escaped.toString();
    }
}
