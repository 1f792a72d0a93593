//go:build unix

package e2e

import (
	"database/sql"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/inspect"
	"lockstep/e2e/harness"
	"lockstep/internal/testenv"
)

// envAllLanguages enables the slow languages and treats missing tools as failures. `make languages` sets it.
const envAllLanguages = "LOCKSTEP_E2E_ALL_LANGUAGES"

// docLanguages describes how to run each example in docs/clients/other-languages.md. The commands run
// in a copy of testdata/languages.
var docLanguages = map[string]struct {
	// checkCommand succeeds if the language and its database driver are installed.
	sourceFile, checkCommand, buildCommand, runCommand string
	isSlow                                             bool
}{
	"Python": {
		sourceFile: "pay.py", checkCommand: "python3 -c 'import psycopg'",
		runCommand: `PYTHONPATH="$CLIENTS/python" python3 -B pay.py`,
	},
	"TypeScript": {sourceFile: "pay.ts", checkCommand: "command -v npm", buildCommand: "sh typescript.sh", runCommand: "node pay.mjs"},
	"curl":       {sourceFile: "pay.sh", checkCommand: "command -v curl && command -v jq && command -v psql", runCommand: "sh pay.sh"},
	"Ruby":       {sourceFile: "pay.rb", checkCommand: "ruby -r pg -e ''", runCommand: "ruby pay.rb"},
	"PHP":        {sourceFile: "pay.php", checkCommand: "php --ri pdo_pgsql", runCommand: "php pay.php"},
	"Rust": {
		sourceFile: "pay.rs", checkCommand: "command -v cargo", isSlow: true, buildCommand: "cargo build --target-dir target",
		runCommand: `DATABASE="postgres://postgres@$PGHOST:$PGPORT" target/debug/pay`,
	},
	"C#": {
		sourceFile: "pay.cs", checkCommand: "command -v dotnet", isSlow: true, buildCommand: "dotnet build --disable-build-servers -o out",
		runCommand: `DATABASE="Host=$PGHOST;Port=$PGPORT;Username=postgres" dotnet out/pay.dll`,
	},
}

var languageExamplePattern = regexp.MustCompile("(?s)\n### ([^\n]+)\n[^#]*?\n```\\w+\n(.*?)```")

// Run the examples in docs/clients/other-languages.md, changing only the address.
func TestExamplesOfEveryLanguage(t *testing.T) {
	testenv.SkipIfShort(t, "follows a whole page of the documentation")
	page, err := os.ReadFile("../docs/clients/other-languages.md")
	require.NoError(t, err)
	examples := languageExamplePattern.FindAllStringSubmatch(string(page), -1)
	require.Len(t, examples, len(docLanguages))
	clients, err := filepath.Abs("../client")
	require.NoError(t, err)
	t.Setenv("CLIENTS", clients)

	db := startPostgreSQL(t)
	data, address := startDevCluster(t)
	c, err := client.Open(t.Context(), client.WithDataDir(data))
	require.NoError(t, err)
	defer c.Close()
	env := []string{"LOCKSTEP_DATA=" + data, "PGHOST=127.0.0.1", "PGPORT=" + db.port, "PGUSER=postgres", "PGDATABASE=postgres"}

	all, programs := os.Getenv(envAllLanguages) != "", map[string]harness.Command{}
	dirs := t.TempDir()
	for i, example := range examples {
		name, code := example[1], strings.ReplaceAll(example[2], "http://127.0.0.1:7410", address)
		language, known := docLanguages[name]
		require.True(t, known, "say in docLanguages how to run %s", name)
		if language.isSlow && !all {
			continue
		}
		t.Run(name, func(t *testing.T) {
			if out, err := exec.Command("sh", "-c", language.checkCommand).CombinedOutput(); err != nil {
				require.False(t, all, "install what `%s` needs: %s", language.checkCommand, out)
				t.Skipf("needs %s with its driver for PostgreSQL: `%s` failed: %s", name, language.checkCommand, out)
			}
			dir := filepath.Join(dirs, string(rune('a'+i)))
			require.NoError(t, os.CopyFS(dir, os.DirFS("testdata/languages")))
			require.NoError(t, os.WriteFile(filepath.Join(dir, language.sourceFile), []byte(code), 0o600))
			mustRunIn(t, dir, "sh", "-c", language.buildCommand)
			programs[name] = harness.Command{Path: "/bin/sh", Args: []string{"-c", language.runCommand}, Dir: dir, Env: env}
			checkExampleWritesUnderLock(t, db, c, programs[name])
			checkExampleStopsWhenFenced(t, db, c, programs[name])
		})
	}
	checkExamplesFailWithoutLock(t, db, c, programs)
}

func checkExampleWritesUnderLock(t *testing.T, db *sqlServer, c *client.Client, program harness.Command) {
	db.resetTables(t)
	// Block the example's write so that we can check that it holds the lock.
	tx := db.beginTx(t, sql.LevelDefault)
	_, err := tx.Exec("SELECT FROM orders FOR UPDATE")
	require.NoError(t, err)
	p := harness.StartProcess(t, program)
	harness.Eventually(t, "the write", func() bool { return p.Exited() || db.queryValue(t, db.rowLockWaitersQuery) != "0" })
	holders := orderLockHolders(t, c)
	require.Len(t, holders, 1, p.Output())
	require.NoError(t, tx.Rollback())

	require.Zero(t, p.Wait(t), p.Output())
	assert.Equal(t, "paid", db.queryValue(t, "SELECT state FROM orders"))
	assert.Equal(t, holders[0].Floor.String(), db.queryValue(t, "SELECT floor FROM lockstep_fence WHERE resource = '/orders/42'"))
	assert.Equal(t, db.queryValue(t, "SELECT xmin FROM lockstep_fence"), db.queryValue(t, "SELECT xmin FROM orders"),
		"one transaction wrote both")
	require.Empty(t, orderLockHolders(t, c), "the program frees the lock")
}

func checkExampleStopsWhenFenced(t *testing.T, db *sqlServer, c *client.Client, program harness.Command) {
	db.resetTables(t)
	require.Equal(t, sqlStateAccepted, db.callFence(t, "/orders/42", int64(1<<62+1), int64(1<<62)))
	p := harness.StartProcess(t, program)
	assert.NotZero(t, p.Wait(t))
	assert.Contains(t, p.Output(), "the writer must stop")
	assert.Equal(t, "open", db.queryValue(t, "SELECT state FROM orders"))
	require.Empty(t, orderLockHolders(t, c), "the program frees the lock after an error")
}

// checkExamplesFailWithoutLock runs the examples concurrently, because each waits for five seconds.
func checkExamplesFailWithoutLock(t *testing.T, db *sqlServer, c *client.Client, programs map[string]harness.Command) {
	db.resetTables(t)
	_, err := c.Acquire(t.Context(), "/orders/42")
	require.NoError(t, err)
	started := map[string]*harness.Process{}
	for name, program := range programs {
		started[name] = harness.StartProcess(t, program)
	}
	for name, p := range started {
		assert.NotZero(t, p.Wait(t), name)
		assert.Regexp(t, `\b409\b|timed out waiting for the lock`, p.Output(), name)
		assert.NotContains(t, p.Output(), "lockstep_fence:", "%s went on without the lock", name)
	}
	assert.Equal(t, "open", db.queryValue(t, "SELECT state FROM orders"))
}

func orderLockHolders(t *testing.T, c *client.Client) []client.GrantInfo {
	t.Helper()
	explanation, err := inspect.New(c).Explain(t.Context(), "/orders/42", 1)
	require.NoError(t, err)
	return explanation.Lock.Holders
}
