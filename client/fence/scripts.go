package fence

import _ "embed" // for the scripts

var (
	//go:embed postgresql.sql
	postgreSQLScript string
	//go:embed mysql.sql
	mySQLScript string
)

// PostgreSQLScript returns postgresql.sql, which creates the lockstep_fence table and function.
// Running it again preserves existing floors.
func PostgreSQLScript() string { return postgreSQLScript }

// MySQLScript returns mysql.sql, which creates the lockstep_fence table and procedure on MySQL and
// MariaDB. It uses the DELIMITER command, so run it with the mysql client rather than a driver.
func MySQLScript() string { return mySQLScript }
