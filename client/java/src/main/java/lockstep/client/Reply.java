package lockstep.client;

/** Receives the outcome of a request in the event loop. Exactly one of the arguments is null. */
@FunctionalInterface
interface Reply {
    void accept(Json response, LockstepException error);
}
