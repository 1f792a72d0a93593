package lockstep.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.RegisterExtension;

@Timeout(120)
class RunOnceTest {
    @RegisterExtension
    static final DevCluster CLUSTER = new DevCluster();

    /** The job ends before a renewal can discover the loss. */
    @Test
    void jobThatLostItsLockUnnoticedDoesNotSucceed() throws Exception {
        LockstepClient client = CLUSTER.connect();
        RunSpec run = RunSpec.named("a");
        RunSpec.Job<Exception> job = (grant, runId) -> CLUSTER.run("lockstep release /job --force --now");
        assertThrows(LockLostException.class, () -> client.runOnce("/job", run, job));
        assertEquals("unfinished", assertThrows(RunRejectedException.class, () -> client.runOnce("/job", run, job)).reason());
    }
}
