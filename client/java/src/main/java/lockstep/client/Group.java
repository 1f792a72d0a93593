package lockstep.client;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.function.Consumer;

/**
 * A set of live processes, each with a name and data such as its address. It is thread-safe, and holds no resources.
 *
 * <pre>{@code
 * Group workers = client.group("/workers");
 * try (Membership me = workers.join("web1", "10.0.0.7:8080");
 *      Subscription views = workers.watch(view -> System.out.println(view.size()))) {
 *     me.awaitEnd();
 * }
 * }</pre>
 */
public final class Group {
    private final ClientCore core;
    private final Acquirer acquirer;
    private final String path;

    Group(ClientCore core, Acquirer acquirer, String path) {
        this.core = core;
        this.acquirer = acquirer;
        this.path = Arguments.checkPath(path);
    }

    /** Joins with text as UTF-8, and the default options. See {@link #join(String, byte[], JoinOptions)}. */
    public Membership join(String name, String text) throws InterruptedException {
        return join(name, text, JoinOptions.defaults());
    }

    /** Joins with the default options. See {@link #join(String, byte[], JoinOptions)}. */
    public Membership join(String name, byte[] data) throws InterruptedException {
        return join(name, data, JoinOptions.defaults());
    }

    /** Joins with text as UTF-8. See {@link #join(String, byte[], JoinOptions)}. */
    public Membership join(String name, String text, JoinOptions options) throws InterruptedException {
        return join(name, Arguments.checkValue(text), options);
    }

    /**
     * Adds this process to the group. By default, it waits up to 40 seconds for the name, which a crashed predecessor may
     * still hold, and without a limit while the group is frozen. The membership is independent of the thread's locks.
     *
     * @param name one path segment without a leading dot
     * @param data from 1 to 4,096 bytes
     * @throws NotAcquiredException if it could not join in time. The reason is {@code name_in_use} if another process has the name.
     */
    public Membership join(String name, byte[] data, JoinOptions options) throws InterruptedException {
        if (!Member.isValidName(Arguments.checkText("member name", name))) {
            throw new InvalidRequestException("invalid member name \"" + name + "\": use a single path segment without a leading dot");
        }
        return acquirer.join(new MemberCall(core, path, name, MemberData.check(data), options));
    }

    /** Returns the current members, sorted by name. */
    public List<Member> members() throws InterruptedException {
        var members = new ArrayList<Member>();
        for (Json lock : PrefixListing.list(core, PrefixListing.Kind.LOCKS, path)) {
            String name = Member.findName(path, lock.text("path"));
            Member member = name == null ? null : LockValue.parse(lock).toMember(name);
            if (member != null) {
                members.add(member);
            }
        }
        return members.stream().sorted(Member.NAME_ORDER).toList();
    }

    /** Calls a listener with the current view, and then with a new one after each change. It returns at once. */
    public Subscription watch(Consumer<? super GroupView> listener) {
        Objects.requireNonNull(listener);
        var scope = new RoutingTable.Scope(path, /* isRecursive= */ true);
        var follower = new Follower<>(core, scope, /* listsHolders= */ false, new GroupState(path));
        return new Subscription(core.loop, follower.deliverTo(listener), follower::close);
    }

    /** Freezes the group without a wait limit. See {@link #freeze(Duration)}. */
    public FrozenGroup freeze() throws InterruptedException {
        return freeze(Duration.ofNanos(Clock.FOREVER));
    }

    /**
     * Blocks joins and leaves until the result is closed, for example to rebalance work. Members can still crash or withdraw.
     * It waits for other freezes, and fails like {@link LockstepClient#acquire(LockRequest, Duration)}.
     */
    public FrozenGroup freeze(Duration wait) throws InterruptedException {
        Grant grant = acquirer.acquire(LockRequest.exclusive(MemberGate.pathIn(path)), Arguments.checkWait(wait), Acquirer.Kind.GRANT);
        try {
            List<Member> members = members();
            grant.check();
            return new FrozenGroup(grant, members);
        } catch (InterruptedException | RuntimeException failure) {
            var _ = grant.release();
            throw failure;
        }
    }
}
