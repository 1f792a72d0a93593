//go:build linux

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client/ratelimit"
	"lockstep/docs/snippet"
	"lockstep/e2e/harness"
	"lockstep/internal/clientconfig"
	"lockstep/internal/testenv"
)

// fencedWriteExample is not in the guides, but is built and run with their examples.
const fencedWriteExample = `guard := fence.New(new(fence.Memory))
return c.Do(ctx, "/orders/42", func(ctx context.Context, g *client.Grant) error {
	return guard.Do(ctx, g.Path(), g.Token(), g.Floor(), func(context.Context) error {
		fmt.Println("writing the order")
		return nil
	})
})
`

func guideCodeBlocks(t *testing.T, guide, language string) (blocks []string) {
	t.Helper()
	for _, m := range codeBlockPattern.FindAllStringSubmatch(readGuide(t, guide), -1) {
		if strings.HasPrefix(m[0], "```"+language+"\n") {
			blocks = append(blocks, m[1])
		}
	}
	require.NotEmpty(t, blocks, "%s has no %s", guide, language)
	return blocks
}

func TestGuideGoExamplesRun(t *testing.T) {
	t.Parallel()
	testenv.SkipIfShort(t, "follows a whole page of the documentation")
	uses := []struct {
		guide, prints string
		block         int
		endless       bool
	}{
		{"run-once", "sending invoices for 2", 0, false},
		{"rate-limiting", "sending an email", 0, false},
		{"membership", "members: 1", 0, true},
		{"membership", "published a plan", 1, false},
		{"configuration", "workers: 1", 1, false},
		{"configuration", `following: "1"`, 0, true},
		{"barriers", "the gate is open", 0, false},
		{"leader-election", "elected leader", 0, true},
		{"", "writing the order", 0, false},
	}
	var blocks []snippet.Snippet
	for i, use := range uses {
		code := fencedWriteExample
		if use.guide != "" {
			code = guideCodeBlocks(t, use.guide, "go")[use.block]
		}
		blocks = append(blocks, snippet.Snippet{PagePath: "docs/guides/" + use.guide, Line: i + 1, Code: code})
	}
	c := harness.StartCluster(t, harness.Options{NodeCount: 1})
	for i, command := range buildExamples(t, blocks) {
		command.Env = []string{clientconfig.EnvDataDir + "=" + c.DataDir}
		p := harness.StartProcess(t, command)
		p.WaitLineWithPrefix(t, uses[i].prints)
		if uses[i].endless {
			p.Signal(t, syscall.SIGINT)
		}
		assert.Zero(t, p.Wait(t), p.Output())
	}
}

func TestGuideShellExamplesRun(t *testing.T) {
	testenv.SkipIfShort(t, "follows a whole page of the documentation")
	t.Parallel()
	testenv.FindBinaryOrSkip(t, "openssl")
	c := harness.StartCluster(t, harness.Options{NodeCount: 1})
	p := newExampleEnv(t, c)
	for _, name := range []string{"worker", "rebalance", "scheduler"} {
		p.writeScript(t, name, loggingStubScript)
	}
	for _, guide := range []string{"run-once", "run-once", "membership", "leader-election"} {
		runShellExample(t, p, guideCodeBlocks(t, guide, "sh")[0])
	}
	assert.Equal(t, []string{"report", "manage.py migrate", "worker", "rebalance", "scheduler"}, p.readStubLog(t))

	blocks, env := guideCodeBlocks(t, "configuration", "sh"), []string{"PATH=" + p.dir + ":" + os.Getenv("PATH")}
	follower := p.startCommand(t, env, "/bin/sh", "-c", blocks[0])
	for _, value := range []string{"1", "2"} {
		assertCLIExit(t, c, 0, "", "set", "/config/workers", value)
		follower.WaitLineWithPrefix(t, value)
	}

	// The first writer finishes. Each of the others is killed before a different line.
	lines := slices.Collect(strings.Lines(blocks[1]))
	for n := len(lines); n > 0; n-- {
		p.writeScript(t, "eu.json", strconv.Itoa(n))
		p.writeScript(t, "us.json", strconv.Itoa(n))
		p.startCommand(t, env, "/bin/sh", "-c", strings.Join(lines[:n], "")+"kill -9 $$").Wait(t)
		_, pointer := c.RunCLI(t, "get", "/config/routes")
		for _, part := range []string{"/eu", "/us"} {
			assertCLIExit(t, c, 0, fmt.Sprintf("^%d$", len(lines)), "get", pointer+part)
		}
	}
}

func TestCurlAndGoShareRateLimit(t *testing.T) {
	t.Parallel()
	testenv.FindBinaryOrSkip(t, "curl")
	c := harness.StartCluster(t, harness.Options{NodeCount: 1})
	call := strings.Replace(guideCodeBlocks(t, "rate-limiting", "sh")[0], "http://127.0.0.1:7410",
		"--cacert ca.pem --cert client.pem --key client-key.pem https://"+c.Nodes[0].Address, 1)
	curl := func(call string) string {
		return runBashScript(t, filepath.Join(c.DataDir, "client"), strings.TrimSpace(call)+" || true")
	}
	call = strings.Replace(call, "60000", "86400000", 1) // no permit refills during the test
	require.NoError(t, ratelimit.New(c.NewClient(t), "/rates/mail", 100, 24*time.Hour).Wait(t.Context(), 99))
	assert.Regexp(t, `"allowed": *true`, curl(call))
	assert.Regexp(t, `"allowed": *false`, curl(call))
}

func TestRunIDInJobTransactionMakesRetryIdempotent(t *testing.T) {
	testenv.SkipIfShort(t, "starts PostgreSQL")
	t.Parallel()
	db, c := startPostgreSQL(t), harness.StartCluster(t, harness.Options{NodeCount: 1})
	_, err := db.Exec("CREATE TABLE runs (id text PRIMARY KEY); CREATE TABLE accounts AS SELECT 10 AS balance")
	require.NoError(t, err)
	file := filepath.Join(t.TempDir(), "fees.sql")
	require.NoError(t, os.WriteFile(file, []byte(guideCodeBlocks(t, "run-once", "sql")[0]), 0o600))
	run := func(then string) []string {
		return append([]string{
			"lock", "/fees", "--once", "1", "--retry", "--", "sh", "-c",
			`"$@" -v run_id="$LOCKSTEP_RUN_ID" -f "$0"` + then, file,
		},
			db.cliCommand...)
	}
	assertCLIExit(t, c, 128+int(syscall.SIGKILL), "UPDATE 1", run("; kill -9 $$")...)
	assertCLIExit(t, c, 0, "UPDATE 0", run("")...)
}
