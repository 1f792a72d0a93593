package lockstep.client;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.nio.file.Files;
import java.nio.file.Path;
import org.junit.jupiter.api.Test;

class FenceSqlTest {
    @Test
    void scriptsAreTheSharedFiles() throws Exception {
        assertEquals(Files.readString(Path.of("../fence/postgresql.sql")), FenceSql.POSTGRESQL.script());
        assertEquals(Files.readString(Path.of("../fence/mysql.sql")), FenceSql.MYSQL.script());
    }
}
