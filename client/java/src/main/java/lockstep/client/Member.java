package lockstep.client;

import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import java.util.Comparator;

/** A process in a {@link Group}. It is immutable. */
public final class Member {
    /** The order of UTF-8 bytes, which is the same in all clients. {@link String#compareTo} differs for surrogate pairs. */
    static final Comparator<Member> NAME_ORDER = (a, b) -> Arrays.compareUnsigned(a.nameBytes, b.nameBytes);

    private final String name;
    private final byte[] nameBytes;
    private final byte[] data;
    private final long token;

    /** Creates a member, for example in a test. */
    public Member(String name, byte[] data, long token) {
        this.name = name;
        this.nameBytes = name.getBytes(StandardCharsets.UTF_8);
        this.data = data.clone();
        this.token = token;
    }

    static boolean isValidName(String name) {
        return !name.isEmpty() && !name.startsWith(".") && !name.contains("/");
    }

    /** Returns the member name in a lock's path, or null if the lock cannot be a member of the group. */
    static String findName(String group, String path) {
        String name = path.startsWith(group + "/") ? path.substring(group.length() + 1) : "";
        return isValidName(name) ? name : null;
    }

    /** Returns the name, which is unique in the group. */
    public String name() {
        return name;
    }

    /** Returns the data that the member has published, such as its address. */
    public byte[] data() {
        return data.clone();
    }

    /** Returns the data as UTF-8 text. */
    public String text() {
        return new String(data, StandardCharsets.UTF_8);
    }

    /** Returns a number that grows each time a process joins or rejoins under this name. */
    public long token() {
        return token;
    }

    @Override
    public boolean equals(Object other) {
        return other instanceof Member member && token == member.token && name.equals(member.name) && Arrays.equals(data, member.data);
    }

    @Override
    public int hashCode() {
        return Long.hashCode(token);
    }

    @Override
    public String toString() {
        return "Member[" + Errors.escapeControls(name) + ", token " + token + "]";
    }
}
