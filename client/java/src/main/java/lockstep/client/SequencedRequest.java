package lockstep.client;

import java.util.function.BooleanSupplier;

/** A session's write. It keeps its sequence number across retries, until it has an outcome or is no longer wanted. */
abstract class SequencedRequest {
    /** Zero until it is first sent. */
    long sequence;
    Json frame;
    /** The size of the value that it carries. */
    int payloadBytes;

    /** Creates a request with a fixed body. Without {@code isWanted}, it is retried until it is decided or the session ends. */
    static SequencedRequest of(String method, Json body, BooleanSupplier isWanted, Reply reply) {
        return new SequencedRequest() {
            @Override
            Json buildFrame(Json header) {
                return Json.of(method, body.with("header", header));
            }

            @Override
            boolean isWanted() {
                return isWanted == null || isWanted.getAsBoolean();
            }

            @Override
            boolean isOptional() {
                return isWanted != null;
            }

            @Override
            void finish(Json response, LockstepException error) {
                reply.accept(response, error);
            }
        };
    }

    /** Called once, just before the first attempt. */
    abstract Json buildFrame(Json header);

    /** A dropped request can still be executed, until a later request acknowledges its sequence number. */
    abstract boolean isWanted();

    /** Reports whether the request may be dropped without leaking a lock. */
    abstract boolean isOptional();

    /** Called once, in stream order, like a {@link Reply}. */
    abstract void finish(Json response, LockstepException error);
}
