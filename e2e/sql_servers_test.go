//go:build unix

package e2e

import (
	"database/sql"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/go-sql-driver/mysql"
	"github.com/lib/pq"
	"github.com/stretchr/testify/require"

	"lockstep/client/fence"
	"lockstep/e2e/harness"
	"lockstep/internal/testenv"
)

// sqlServer is a per-test database server with the fence and an orders table installed.
type sqlServer struct {
	*sql.DB
	// cliCommand is the database's CLI. It reads statements from stdin and stops at the first error.
	cliCommand []string
	// fenceScript installs the fence, and fenceVerb is the SQL keyword that invokes it.
	// fencePlaceholders stands for its three arguments.
	fenceScript, fenceVerb, fencePlaceholders string
	rowLockWaitersQuery                       string
	// goFence is the Go implementation of the same fencing check.
	goFence fence.SQL
	// port is set for PostgreSQL.
	port string
	// crashServer stops PostgreSQL without a checkpoint, and startServer starts it again.
	crashServer, startServer func()
}

// setUpPostgreSQLEnv returns PostgreSQL's bin directory, an empty working directory, and a command prefix
// for running as that directory's owner.
func setUpPostgreSQLEnv(t *testing.T) (bin, dir string, runAs []string) {
	t.Helper()
	debian, _ := filepath.Glob("/usr/lib/postgresql/*/bin/initdb")
	initdb, err := filepath.EvalSymlinks(testenv.FindBinaryOrSkip(t, "initdb", debian...)) // the other programs are beside the real file
	require.NoError(t, err)
	dir = newSQLTempDir(t)
	if os.Geteuid() == 0 { // PostgreSQL refuses to run as root
		const nobody = 65534
		require.NoError(t, os.Chown(dir, nobody, nobody))
		id := strconv.Itoa(nobody)
		runAs = []string{testenv.FindBinaryOrSkip(t, "setpriv"), "--reuid", id, "--regid", id, "--clear-groups", "--pdeathsig", "keep"}
	}
	return filepath.Dir(initdb), dir, runAs
}

// startPostgreSQL runs a server for the duration of the test.
func startPostgreSQL(t *testing.T) *sqlServer {
	t.Helper()
	bin, dir, runAs := setUpPostgreSQLEnv(t)
	mustRunIn(t, dir, append(runAs, bin+"/initdb", "-D", dir, "-U", "postgres", "-A", "trust", "-E", "UTF8", "--no-locale", "--no-sync")...)
	_, port, err := net.SplitHostPort(harness.FreeAddress(t))
	require.NoError(t, err)
	command := append(runAs, bin+"/postgres", "-D", dir, "-h", "127.0.0.1", "-p", port, "-k", "", "-F",
		"--max_connections=300", "--max_prepared_transactions=100")
	address := "postgres://postgres@127.0.0.1:" + port + "/postgres?sslmode=disable"
	s := &sqlServer{
		port: port, goFence: fence.SQL{DollarPlaceholders: true},
		cliCommand:  []string{bin + "/psql", "-X", "-v", "ON_ERROR_STOP=1", "-v", "VERBOSITY=verbose", address},
		fenceScript: "postgresql.sql", fenceVerb: "SELECT", fencePlaceholders: "$1, $2, $3",
		rowLockWaitersQuery: "SELECT count(*) FROM pg_locks WHERE NOT granted",
	}
	s.startServer = func() {
		p := harness.StartProcess(t, harness.Command{Path: command[0], Args: command[1:], Dir: dir})
		s.crashServer = sync.OnceFunc(func() { // SIGKILL would leave its shared memory behind
			p.Signal(t, syscall.SIGQUIT)
			p.Wait(t)
		})
		t.Cleanup(s.crashServer)
		s.DB = connectSQL(t, p, "postgres", address)
	}
	s.startServer()
	s.createTestTables(t)
	return s
}

// startMySQL runs MySQL or MariaDB, whichever is first in PATH, for the duration of the test.
func startMySQL(t *testing.T) *sqlServer {
	t.Helper()
	server, dir := testenv.FindBinaryOrSkip(t, "mysqld", "mariadbd", "/usr/sbin/mariadbd"), newSQLTempDir(t)
	options := []string{"--no-defaults", "--datadir=" + dir + "/data", "--innodb-flush-log-at-trx-commit=0"}
	if os.Geteuid() == 0 {
		options = append(options, "--user=root")
	}
	version := mustRunIn(t, dir, server, "--version")
	t.Log(version)
	if strings.Contains(version, "MariaDB") {
		options = append(options, "--innodb-log-file-size=4M", "--debug-no-sync")
		install := append([]string{testenv.FindBinaryOrSkip(t, "mariadb-install-db")}, options...)
		mustRunIn(t, dir, append(install, "--auth-root-authentication-method=normal", "--skip-test-db", "--force")...)
	} else {
		options = append(options, "--mysqlx=off")
		mustRunIn(t, dir, append(append([]string{server}, options...), "--initialize-insecure")...)
	}
	socket := dir + "/socket"
	p := harness.StartProcess(t, harness.Command{
		Path: server, Args: append(options, "--skip-networking", "--socket="+socket, "--log-bin=log"),
	})
	_, err := connectSQL(t, p, "mysql", "root@unix("+socket+")/").Exec("CREATE DATABASE shop CHARACTER SET utf8mb4")
	require.NoError(t, err)
	s := &sqlServer{
		// Without a strict sql_mode, the server silently truncates and coerces arguments.
		DB:          connectSQL(t, p, "mysql", "root@unix("+socket+")/shop?sql_mode=''"),
		cliCommand:  []string{testenv.FindBinaryOrSkip(t, "mysql", "mariadb"), "--no-defaults", "--user=root", "--socket=" + socket, "shop"},
		fenceScript: "mysql.sql", fenceVerb: "CALL", fencePlaceholders: "?, ?, ?",
		rowLockWaitersQuery: "SELECT count FROM information_schema.innodb_metrics WHERE name = 'lock_row_lock_current_waits'",
	}
	s.createTestTables(t)
	return s
}

// newSQLTempDir returns a directory that another user can reach, and whose path is short enough for a socket.
func newSQLTempDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("/tmp", "lockstep-sql-") //nolint:usetesting // see above
	require.NoError(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

// connectSQL waits until the server accepts connections.
func connectSQL(t *testing.T, server *harness.Process, driver, address string) *sql.DB {
	t.Helper()
	db, err := sql.Open(driver, address)
	require.NoError(t, err)
	t.Cleanup(func() { db.Close() })
	db.SetMaxIdleConns(10)
	harness.Eventually(t, "the database to start", func() bool { return server.Exited() || db.Ping() == nil })
	require.False(t, server.Exited(), server.Output())
	return db
}

func (s *sqlServer) createTestTables(t *testing.T) {
	t.Helper()
	s.installFence(t)
	s.execStatements(t, "CREATE TABLE orders (id INT PRIMARY KEY, state TEXT)", "INSERT INTO orders VALUES (42, 'open')")
}

func (s *sqlServer) installFence(t *testing.T) {
	t.Helper()
	mustRunIn(t, "../client/fence", append([]string{"sh", "-c", `"$@" < "$0"`, s.fenceScript}, s.cliCommand...)...)
}

// resetTables clears all floors and reopens the order.
func (s *sqlServer) resetTables(t *testing.T) {
	t.Helper()
	s.execStatements(t, "DELETE FROM lockstep_fence", "UPDATE orders SET state = 'open'")
}

func (s *sqlServer) execStatements(t *testing.T, statements ...string) {
	t.Helper()
	for _, statement := range statements {
		_, err := s.Exec(statement)
		require.NoError(t, err, statement)
	}
}

func (s *sqlServer) queryValue(t *testing.T, query string) (value string) {
	t.Helper()
	require.NoError(t, s.QueryRow(query).Scan(&value), query)
	return value
}

// beginTx starts a transaction that is cleaned up when the test ends.
func (s *sqlServer) beginTx(t *testing.T, level sql.IsolationLevel) *sql.Tx {
	t.Helper()
	tx, err := s.BeginTx(t.Context(), &sql.TxOptions{Isolation: level})
	require.NoError(t, err)
	return tx
}

// callFenceInTx calls the fence in a transaction, and returns the SQLSTATE.
func (s *sqlServer) callFenceInTx(tx *sql.Tx, resource, token, floor any) string {
	_, err := tx.Exec(fmt.Sprintf("%s lockstep_fence(%s)", s.fenceVerb, s.fencePlaceholders), resource, token, floor)
	return sqlStateOf(err)
}

// callFence calls the fence in a separate transaction.
func (s *sqlServer) callFence(t *testing.T, resource, token, floor any) string {
	t.Helper()
	tx := s.beginTx(t, sql.LevelDefault)
	defer tx.Rollback()
	if state := s.callFenceInTx(tx, resource, token, floor); state != sqlStateAccepted {
		return state
	}
	return sqlStateOf(tx.Commit())
}

// The SQLSTATEs that the tests expect.
const (
	sqlStateAccepted             = "00000"
	sqlStateStaleToken           = "LS001"
	sqlStateInvalid              = "22023"
	sqlStateNoTransaction        = "25000"
	sqlStateSerializationFailure = "40001"
)

func sqlStateOf(err error) string {
	if err == nil {
		return sqlStateAccepted
	}
	if e, ok := errors.AsType[*pq.Error](err); ok {
		return string(e.Code)
	}
	if e, ok := errors.AsType[*mysql.MySQLError](err); ok {
		return string(e.SQLState[:])
	}
	return err.Error()
}

func mustRunIn(t *testing.T, dir string, command ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), command[0], command[1:]...)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%v: %s", command, out)
	return string(out)
}
