package example;

import java.time.Instant;
import lockstep.client.LockstepClient;
import lockstep.client.RunSpec;
import net.javacrumbs.shedlock.spring.annotation.SchedulerLock;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.scheduling.annotation.Scheduled;
import org.springframework.stereotype.Component;

/** Jobs that all instances start every second, so that they run during each fault. */
@Component
class FrequentJobs {
    @Autowired LockstepClient client;
    @Autowired Invoices invoices;
    @Autowired JdbcTemplate jdbc;

    /** A Lockstep schedule has at most one run per minute, so this job names its runs. */
    @Scheduled(cron = "* * * * * *")
    public void sendReminders() throws InterruptedException {
        RunSpec run = RunSpec.named("second-" + Instant.now().getEpochSecond());
        client.runOnce("/jobs/reminders", run, (grant, runId) -> invoices.send(runId));
    }

    @Scheduled(cron = "* * * * * *")
    @SchedulerLock(name = "clean/up", lockAtLeastFor = "500ms")
    public void cleanUp() {
        jdbc.update("INSERT INTO cleanups SELECT tstzrange(statement_timestamp(), clock_timestamp()) FROM pg_sleep(0.2)");
    }
}
