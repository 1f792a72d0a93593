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

// pageLanguages describes how to run each example in docs/clients/other-languages.md. The commands run
// in a copy of testdata/languages.
var pageLanguages = map[string]struct {
	// needs is a shell command that succeeds if the language and its database driver are installed.
	file, needs, build, run string
	slow                    bool
}{
	// The Debian driver requires the system Python, which may not be first in PATH.
	"Python": {
		file: "pay.py", needs: "/usr/bin/python3 -c 'import psycopg'",
		run: `PYTHONPATH="$CLIENTS/python" /usr/bin/python3 -B pay.py`,
	},
	"TypeScript": {file: "pay.ts", needs: "command -v npm", build: "sh typescript.sh", run: "node pay.mjs"},
	"curl":       {file: "pay.sh", needs: "command -v curl && command -v jq && command -v psql", run: "sh pay.sh"},
	"Java": {
		file: "Pay.java", needs: "command -v javac && ls /usr/share/java/gson.jar /usr/share/java/postgresql.jar",
		build: "javac -J-XX:TieredStopAtLevel=1 -cp /usr/share/java/gson.jar Pay.java",
		run: `DATABASE="jdbc:postgresql://$PGHOST:$PGPORT/postgres?user=postgres" ` +
			"java -XX:TieredStopAtLevel=1 -cp .:/usr/share/java/gson.jar:/usr/share/java/postgresql.jar Pay",
	},
	"Ruby": {file: "pay.rb", needs: "ruby -r pg -e ''", run: "ruby pay.rb"},
	"PHP":  {file: "pay.php", needs: "php --ri pdo_pgsql", run: "php pay.php"},
	"Rust": {
		file: "pay.rs", needs: "command -v cargo", slow: true, build: "cargo build --target-dir target",
		run: `DATABASE="postgres://postgres@$PGHOST:$PGPORT" target/debug/pay`,
	},
	"C#": {
		file: "pay.cs", needs: "command -v dotnet", slow: true, build: "dotnet build --disable-build-servers -o out",
		run: `DATABASE="Host=$PGHOST;Port=$PGPORT;Username=postgres" dotnet out/pay.dll`,
	},
}

var languageExample = regexp.MustCompile("(?s)\n### ([^\n]+)\n[^#]*?\n```\\w+\n(.*?)```")

// Run the examples in docs/clients/other-languages.md, changing only the address.
func TestExamplesOfEveryLanguage(t *testing.T) {
	testenv.SkipIfShort(t, "follows a whole page of the documentation")
	page, err := os.ReadFile("../docs/clients/other-languages.md")
	require.NoError(t, err)
	examples := languageExample.FindAllStringSubmatch(string(page), -1)
	require.Len(t, examples, len(pageLanguages))
	clients, err := filepath.Abs("../client")
	require.NoError(t, err)
	t.Setenv("CLIENTS", clients)

	db := startPostgreSQL(t)
	data, address := devForLanguages(t)
	c, err := client.Open(t.Context(), client.WithDataDir(data))
	require.NoError(t, err)
	defer c.Close()
	env := []string{"LOCKSTEP_DATA=" + data, "PGHOST=127.0.0.1", "PGPORT=" + db.port, "PGUSER=postgres", "PGDATABASE=postgres"}

	all, programs := os.Getenv(envAllLanguages) != "", map[string]harness.Command{}
	dirs := t.TempDir()
	for i, example := range examples {
		name, code := example[1], strings.ReplaceAll(example[2], "http://127.0.0.1:7410", address)
		language, known := pageLanguages[name]
		require.True(t, known, "say in pageLanguages how to run %s", name)
		if language.slow && !all {
			continue
		}
		t.Run(name, func(t *testing.T) {
			if out, err := exec.Command("sh", "-c", language.needs).CombinedOutput(); err != nil {
				require.False(t, all, "install what `%s` needs: %s", language.needs, out)
				t.Skipf("needs %s with its driver for PostgreSQL: `%s` failed: %s", name, language.needs, out)
			}
			dir := filepath.Join(dirs, string(rune('a'+i)))
			require.NoError(t, os.CopyFS(dir, os.DirFS("testdata/languages")))
			require.NoError(t, os.WriteFile(filepath.Join(dir, language.file), []byte(code), 0o600))
			succeedIn(t, dir, "sh", "-c", language.build)
			programs[name] = harness.Command{Path: "/bin/sh", Args: []string{"-c", language.run}, Dir: dir, Env: env}
			paysWhileLocked(t, db, c, programs[name])
			stopsWhenFenced(t, db, c, programs[name])
		})
	}
	failWithoutLock(t, db, c, programs)
}

func paysWhileLocked(t *testing.T, db *sqlServer, c *client.Client, program harness.Command) {
	db.reset(t)
	// Block the example's write so that we can check that it holds the lock.
	tx := db.begin(t, sql.LevelDefault)
	_, err := tx.Exec("SELECT FROM orders FOR UPDATE")
	require.NoError(t, err)
	p := harness.Start(t, program)
	harness.Eventually(t, "the write", func() bool { return p.Ended() || db.value(t, db.waiting) != "0" })
	holders := orderHolders(t, c)
	require.Len(t, holders, 1, p.Output())
	require.NoError(t, tx.Rollback())

	require.Zero(t, p.Wait(t), p.Output())
	assert.Equal(t, "paid", db.value(t, "SELECT state FROM orders"))
	assert.Equal(t, holders[0].Floor.String(), db.value(t, "SELECT floor FROM lockstep_fence WHERE resource = '/orders/42'"))
	assert.Equal(t, db.value(t, "SELECT xmin FROM lockstep_fence"), db.value(t, "SELECT xmin FROM orders"), "one transaction wrote both")
	require.Empty(t, orderHolders(t, c), "the program frees the lock")
}

func stopsWhenFenced(t *testing.T, db *sqlServer, c *client.Client, program harness.Command) {
	db.reset(t)
	require.Equal(t, sqlAccepted, db.check(t, "/orders/42", int64(1<<62+1), int64(1<<62)))
	p := harness.Start(t, program)
	assert.NotZero(t, p.Wait(t))
	assert.Contains(t, p.Output(), "the writer must stop")
	assert.Equal(t, "open", db.value(t, "SELECT state FROM orders"))
	require.Empty(t, orderHolders(t, c), "the program frees the lock after an error")
}

// failWithoutLock runs the examples concurrently, because each waits for five seconds.
func failWithoutLock(t *testing.T, db *sqlServer, c *client.Client, programs map[string]harness.Command) {
	db.reset(t)
	_, err := c.Acquire(t.Context(), "/orders/42")
	require.NoError(t, err)
	started := map[string]*harness.Process{}
	for name, program := range programs {
		started[name] = harness.Start(t, program)
	}
	for name, p := range started {
		assert.NotZero(t, p.Wait(t), name)
		assert.Regexp(t, `\b409\b|timed out waiting for the lock`, p.Output(), name)
		assert.NotContains(t, p.Output(), "lockstep_fence:", "%s went on without the lock", name)
	}
	assert.Equal(t, "open", db.value(t, "SELECT state FROM orders"))
}

func orderHolders(t *testing.T, c *client.Client) []client.GrantInfo {
	t.Helper()
	explanation, err := inspect.New(c).Explain(t.Context(), "/orders/42", 1)
	require.NoError(t, err)
	return explanation.Lock.Holders
}
