package lockstep.client;

import java.util.function.Consumer;

/** Runs the calls and pauses of a background task, one at a time, so that it can be canceled at any point. It runs in the event loop. */
final class Steps {
    private final ClientCore core;
    private Call pending;
    private int cancelCount;

    Steps(ClientCore core) {
        this.core = core;
    }

    /** {@code next} receives the call's error, or null. It then owns whatever the call has acquired. */
    void run(Call call, Consumer<LockstepException> next) {
        pending = call;
        call.runInLoop(error -> {
            if (call.equals(pending)) {
                pending = null;
                next.accept(error);
            }
        });
    }

    /** Reads a lock's state. */
    void getLock(String path, Reply reply) {
        RequestCall read = RequestCall.routed(core, path, Json.of("getLock", Json.of("path", path)));
        run(read, error -> reply.accept(error == null ? read.responseBody() : null, error));
    }

    void backOff(int tries, Runnable next) {
        int cancelsAtStart = cancelCount;
        core.router.backOff(tries, () -> {
            if (cancelCount == cancelsAtStart) {
                next.run();
            }
        });
    }

    void cancel() {
        cancelCount++;
        if (pending != null) {
            pending.stop();
            pending = null;
        }
    }
}
