package lockstep.client;

import java.io.IOException;
import java.io.InputStream;
import java.io.UncheckedIOException;
import java.nio.charset.StandardCharsets;

/** The scripts that install {@code lockstep_fence}, which rejects a transaction with a stale fencing token. Running one again is safe. */
public enum FenceSql {
    /** For PostgreSQL. */
    POSTGRESQL("postgresql.sql"),
    /** For MySQL and MariaDB. It has {@code DELIMITER} commands, so run it with the {@code mysql} client or a migration tool. */
    MYSQL("mysql.sql");

    private final String fileName;

    FenceSql(String fileName) {
        this.fileName = fileName;
    }

    /** Returns the script, which is also a class path resource in {@code lockstep/client/fence}. */
    public String script() {
        try (InputStream input = FenceSql.class.getResourceAsStream("fence/" + fileName)) {
            if (input == null) {
                throw new IllegalStateException("the resource lockstep/client/fence/" + fileName + " is missing from the class path");
            }
            return new String(input.readAllBytes(), StandardCharsets.UTF_8);
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }
}
