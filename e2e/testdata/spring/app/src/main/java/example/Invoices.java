package example;

import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.stereotype.Component;

/** Records each execution of a run-once job. */
@Component
class Invoices {
    private final JdbcTemplate jdbc;

    Invoices(JdbcTemplate jdbc) {
        this.jdbc = jdbc;
    }

    void send(String runId) {
        jdbc.update("INSERT INTO runs VALUES (?)", runId);
    }
}
