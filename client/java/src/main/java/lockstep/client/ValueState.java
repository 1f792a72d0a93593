package lockstep.client;

/** The value of one lock, as a watch reports it. */
final class ValueState implements Follower.State<LockValue> {
    private LockValue latest;
    private LockValue reported;

    static Follower<LockValue> follow(ClientCore core, String path) {
        return new Follower<>(core, new RoutingTable.Scope(path, /* isRecursive= */ false), /* listsHolders= */ false, new ValueState());
    }

    @Override
    public void apply(WatchEvent event) {
        switch (event.kind()) {
            case RESET, LISTED, VALUE_SET, VALUE_CLEARED -> latest = event.value();
            default -> { }
        }
    }

    @Override
    public LockValue takeReport() {
        if (latest.equals(reported)) {
            return null;
        }
        reported = latest;
        return latest;
    }
}
