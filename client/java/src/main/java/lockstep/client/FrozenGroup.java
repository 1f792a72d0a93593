package lockstep.client;

import java.util.List;

/** A {@link Group} that no member can join or leave until this is closed. It is thread-safe. */
public final class FrozenGroup implements AutoCloseable {
    private final Grant grant;
    private final List<Member> members;

    FrozenGroup(Grant grant, List<Member> members) {
        this.grant = grant;
        this.members = members;
    }

    /** Returns the members at the start of the freeze, sorted by name. */
    public List<Member> members() {
        return members;
    }

    /** Returns the freeze's grant, to check it or to fence writes. */
    public Grant grant() {
        return grant;
    }

    /** Ends the freeze. Like {@link Grant#close}, it throws {@link LockLostException} if the freeze was lost. */
    @Override
    public void close() {
        grant.close();
    }
}
