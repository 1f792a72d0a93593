package lockstep.client;

import java.util.Map;
import java.util.stream.Collectors;
import java.util.stream.Stream;

/**
 * A change to a lock, or to the state of a {@link Watch}.
 *
 * @param token the grant's fencing token, or 0. For {@link Kind#LISTED}, it is the first holder's.
 * @param value the value for {@link Kind#LISTED} and {@link Kind#VALUE_SET}. It is otherwise empty.
 * @param reason why a grant or wait has ended, such as {@code released}, or why the watch is unconfirmed. It may be empty.
 */
public record WatchEvent(Kind kind, String path, long token, LockValue value, String reason) {
    /** The types of events. */
    public enum Kind {
        /** Discard what you know. This is the first event, and comes again if events were missed. A listing follows. */
        RESET,
        /** A lock that is in use or has a value. */
        LISTED,
        /** The listing is complete, and changes follow. */
        CURRENT,
        /** The watch is up to date. See {@link Watch.Option#CONFIRM}. */
        CONFIRMED,
        /** The watch may be stale. See {@link Watch.Option#CONFIRM}. */
        UNCONFIRMED,
        VALUE_SET,
        VALUE_CLEARED,
        QUEUED,
        WAIT_ENDED,
        GRANTED,
        CONVERTED,
        EXTENDED,
        REVOKING,
        GRANT_ENDED,
        DELAY_STARTED,
        DELAY_ENDED,
        /** Any other event of {@code lockstep watch}. */
        OTHER,
    }

    private static final LockValue NO_VALUE = new LockValue(new byte[0], 0, 0);
    private static final Map<String, Kind> KINDS_BY_NAME =
            Stream.of(Kind.values()).collect(Collectors.toMap(kind -> "EVENT_KIND_" + kind.name(), kind -> kind));

    static WatchEvent parse(Json event) {
        Kind kind = KINDS_BY_NAME.getOrDefault(event.text("kind"), Kind.OTHER);
        LockValue value = kind == Kind.VALUE_SET ? LockValue.parse(event) : NO_VALUE;
        return new WatchEvent(kind, event.text("path"), event.number("token"), value, event.enumName("reason", "END_REASON_"));
    }

    static WatchEvent granted(String path, long token) {
        return new WatchEvent(Kind.GRANTED, path, token, NO_VALUE, "");
    }

    /** Returns an event about the watch itself. */
    static WatchEvent status(Kind kind, String path, String reason) {
        return new WatchEvent(kind, path, 0, NO_VALUE, reason);
    }
}
