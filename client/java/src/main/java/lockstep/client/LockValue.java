package lockstep.client;

import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import java.util.Optional;

/** The value that is stored in a lock. It is immutable. */
public final class LockValue {
    private final byte[] data;
    private final long version;
    private final long token;

    /** Creates a value, for example in a test. */
    public LockValue(byte[] data, long version, long token) {
        this.data = data.clone();
        this.version = version;
        this.token = token;
    }

    static LockValue parse(Json lockOrEvent) {
        Json value = lockOrEvent.child("value");
        return new LockValue(value.bytes("data"), value.number("version"), value.number("grantToken"));
    }

    /** Returns the bytes, which are empty if there is no value. */
    public byte[] data() {
        return data.clone();
    }

    /** Returns the bytes as UTF-8 text. */
    public String text() {
        return new String(data, StandardCharsets.UTF_8);
    }

    /** Returns a number that grows with each write, or 0 if there is no value. */
    public long version() {
        return version;
    }

    /** Returns the token of the grant that the value ends with, or 0 if the value is persistent. */
    public long token() {
        return token;
    }

    @Override
    public boolean equals(Object other) {
        return other instanceof LockValue value && version == value.version && token == value.token && Arrays.equals(data, value.data);
    }

    @Override
    public int hashCode() {
        return Long.hashCode(version);
    }

    @Override
    public String toString() {
        return "LockValue[" + data.length + " bytes, version " + version + "]";
    }

    /** Returns null unless the value is ephemeral. */
    Member toMember(String name) {
        return token == 0 ? null : new Member(name, data, token);
    }

    Optional<LockstepClient.Leader> toLeader() {
        return token == 0 ? Optional.empty() : Optional.of(new LockstepClient.Leader(text(), token));
    }
}
