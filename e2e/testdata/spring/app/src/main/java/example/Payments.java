package example;

import java.util.concurrent.Semaphore;
import java.util.concurrent.atomic.AtomicReference;
import org.springframework.stereotype.Component;

/** The slow call between a read and its write. The test can block it, to inject a fault inside the critical section. */
@Component
class Payments {
    private final AtomicReference<String> pendingCommand = new AtomicReference<>("");
    private final Semaphore resumeSignal = new Semaphore(0);

    /** Accepts "block deposit", "block withdrawal" and "resume". */
    void handleCommand(String command) {
        if (command.equals("resume")) {
            resumeSignal.release();
        } else {
            pendingCommand.set(command);
        }
    }

    void verify(long id, long amount) throws InterruptedException {
        String operation = amount > 0 ? "deposit" : "withdrawal";
        if (pendingCommand.getAndUpdate(command -> command.endsWith(operation) ? "" : command).endsWith(operation)) {
            System.out.println("blocked " + operation);
            resumeSignal.acquire();
        }
        Thread.sleep(50);
    }
}
