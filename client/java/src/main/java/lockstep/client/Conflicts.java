package lockstep.client;

/** Finds the ancestor or descendant that has made a request time out, which the server's timeout does not name. */
final class Conflicts {
    /** The lookup delays an error, so it gives up quickly. */
    private static final long LOOKUP_TIMEOUT = 250 * Clock.MILLISECOND;

    private Conflicts() {}

    /** Returns the error, with the conflicting lock's path if one can be found. Called in the application's thread. */
    static NotAcquiredException annotate(ClientCore core, LockRequest request, NotAcquiredException error) throws InterruptedException {
        if (!error.reason().equals("timed_out")) {
            return error;
        }
        long deadline = Clock.now() + LOOKUP_TIMEOUT;
        try {
            for (int i = 0; i < request.locks.size() && Clock.now() < deadline; i++) {
                String path = findConflictingPath(core, request.locks.get(i), deadline);
                if (path.equals(request.firstPath())) {
                    break;
                }
                if (!path.isEmpty()) {
                    return new NotAcquiredException(error.getMessage() + ": it conflicts with the lock on " + path, error.reason());
                }
            }
        } catch (LockstepException unknown) {
            // The caller may not have the permission to read the lock.
        }
        return error;
    }

    /** Returns an empty string if there is none. Lookups are rate limited, so that timeouts do not add to an overload. */
    private static String findConflictingPath(ClientCore core, LockRequest.Item wanted, long deadline) throws InterruptedException {
        Json explain = Json.of("explain", Json.of("path", wanted.path()).put("limit", 1).put("describe", true));
        RequestCall.Work lookup = (call, reply) -> {
            if (core.conflictLookupBudget.tryTake()) {
                call.target.link.callOnce(explain, reply);
            } else {
                reply.accept(Json.object(), null);
            }
        };
        Json explanation = new RequestCall(core, wanted.path(), lookup).withTimeout(deadline - Clock.now()).send();
        return explanation.child("description").children("holders").stream().map(holder -> holder.child("grant"))
                .filter(grant -> wanted.mode() != LockRequest.Mode.SHARED || !grant.text("mode").equals(wanted.mode().wireName))
                .map(grant -> grant.text("path")).findFirst().orElse("");
    }
}
