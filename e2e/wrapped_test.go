//go:build unix

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/e2e/harness"
	"lockstep/internal/testenv"
)

// `lockstep lock` must be transparent to its command, whether on a terminal, in a pipeline or under a
// service manager.
func TestLockIsTransparentToWrappedCommand(t *testing.T) {
	c := harness.StartCluster(t, harness.Options{})
	for _, part := range []struct {
		name string
		run  func(*testing.T, *harness.Cluster)
	}{
		{"Ctrl-C ends a loop", testCtrlCEndsShellLoop},
		{"Ctrl-C ends a loop that waits", testCtrlCEndsWaitingLoop},
		{"prompts on the terminal", testCommandCanPromptOnTerminal},
		{"Ctrl-C reaches the command once", testCtrlCReachesCommandOnce},
		{"interactive shell as the command", testInteractiveShellAsCommand},
		{"pipelines on a terminal", testPagerPipelines},
		{"job control", testShellJobControl},
		{"closed terminal releases the lock", testClosedTerminalReleasesLock},
		{"dies of the command's signal", testExitsWithCommandSignal},
		{"ignored signals stay ignored", testIgnoredSignalsStayIgnored},
		{"whole group has time to stop", testProcessGroupStopsGracefully},
		{"make jobserver", testMakeJobserver},
		{"without a temporary directory", testUnusableTempDir},
		{"runs what others run", testExecMatchesStandardTools},
		{"explains exec failures", testReportsExecErrors},
		{"adds only its own variables", testAddsOnlyLockstepEnv},
		{"with few open files", testLowFileDescriptorLimit},
		{"without a process table", testOrphanCleanupWithoutProcfs},
		{"closed output pipe", testClosedOutputPipe},
		{"unread handle", testUnwritableHandleReleasesLock},
	} {
		t.Run(part.name, func(t *testing.T) { part.run(t, c) })
	}
}

func installedShells() (found []string) {
	for _, name := range []string{"bash", "dash", "zsh", "sh"} {
		if _, err := exec.LookPath(name); err == nil {
			found = append(found, name)
		}
	}
	return found
}

// testCtrlCEndsShellLoop sends Ctrl-C during a loop's first iteration. The command is a single process, because
// a shell can miss the signal while forking.
func testCtrlCEndsShellLoop(t *testing.T, c *harness.Cluster) {
	for _, shell := range installedShells() {
		t.Run(shell, func(t *testing.T) {
			term := c.StartTerminal(t, shell, "-c",
				fmt.Sprintf("for h in a b c; do lockstep lock /wrapped/%s -- sh -c \"echo on $h; exec sleep 600\"; done; true", shell))
			term.WaitText(t, "on a")
			term.SendKeys(t, "\x03")
			term.WaitClosed(t)
			assert.NotContains(t, term.Screen(), "on b")
		})
		t.Run("interactive "+shell, func(t *testing.T) {
			term := c.StartTerminal(t, shell,
				map[string][]string{"bash": {"--norc", "-i"}, "zsh": {"-f", "-i"}, "dash": {"-i"}, "sh": {"-i"}}[shell]...)
			term.WaitText(t, harness.ShellPrompt)
			term.SendKeys(t, fmt.Sprintf("for h in a b c; do lockstep lock /wrapped/%s -- sh -c \"echo on-$h; exec sleep 600\"; done\n", shell))
			term.WaitText(t, "on-a")
			term.SendKeys(t, "\x03")
			harness.Eventually(t, "the next prompt", func() bool {
				_, after, _ := strings.Cut(term.Screen(), "on-a")
				return strings.Contains(after, harness.ShellPrompt) // shells discard earlier input
			})
			assert.NotContains(t, term.Screen(), "on-b")
		})
	}
}

func testCtrlCEndsWaitingLoop(t *testing.T, c *harness.Cluster) {
	held := c.StartCLI(t, "lock", "/wrapped/busy", "--", "sh", "-c", "echo holding; sleep 600")
	held.WaitLineWithPrefix(t, "holding")
	term := c.StartTerminal(t, "sh", "-c", "for h in a b; do lockstep lock /wrapped/busy -- true; echo after $h; done")
	term.WaitText(t, "waiting for /wrapped/busy")
	term.SendKeys(t, "\x03")
	term.WaitClosed(t)
	assert.NotContains(t, term.Screen(), "after b")
	held.Signal(t, syscall.SIGTERM)
	held.Wait(t)
}

// testCommandCanPromptOnTerminal reads /dev/tty while standard input is a pipe, as ssh, sudo, git and gpg do.
func testCommandCanPromptOnTerminal(t *testing.T, c *harness.Cluster) {
	term := c.StartTerminal(t, "sh", "-c",
		`echo data | lockstep lock /wrapped/ask -- sh -c 'echo password:; read p </dev/tty; echo "got $p and $(cat)"'`)
	term.WaitText(t, "password:")
	term.SendKeys(t, "secret\n")
	term.WaitText(t, "got secret and data")
}

// A second SIGINT makes programs such as Terraform abort their cleanup.
func testCtrlCReachesCommandOnce(t *testing.T, c *harness.Cluster) {
	term := c.StartTerminal(t, harness.BinaryPath(t, "lockstep"), "lock", "/wrapped/once", "--", "sh", "-c",
		`n=0; trap 'n=$((n+1))' INT; echo begun; until [ $n != 0 ]; do sleep 0.05; done; sleep 0.3; echo "got $n."`)
	term.WaitText(t, "begun")
	term.SendKeys(t, "\x03")
	term.WaitText(t, "got 1.")
}

// The inner shell takes over the terminal, although its parent, the guard, is in another session.
func testInteractiveShellAsCommand(t *testing.T, c *harness.Cluster) {
	testenv.FindBinaryOrSkip(t, "bash")
	term := c.StartTerminal(t, "sh", "-c",
		"PS1='"+harness.ShellPrompt+"' lockstep lock /wrapped/shell -- bash --norc -i; read x; echo outer-$x")
	term.SendKeys(t, "sh -c 'echo begun-$((1+1)); read x; echo read-$x'\n")
	term.WaitText(t, "begun-2")
	suspendWithCtrlZ(t, term)
	term.SendKeys(t, "fg\nword\n")
	term.WaitText(t, "read-word")
	term.SendKeys(t, "exit\nback\n")
	term.WaitText(t, "outer-back")
}

func testPagerPipelines(t *testing.T, c *harness.Cluster) {
	for name, script := range map[string]string{
		"its output":            "lockstep lock /wrapped/pipe -- seq 300 | less; echo left=$?",
		"its input":             "seq 300 | lockstep lock /wrapped/pipe -- less; echo left=$?",
		"a pager that it opens": "lockstep lock /wrapped/pipe -- sh -c 'seq 300 | less'; echo left=$?",
	} {
		t.Run(name, func(t *testing.T) {
			testenv.FindBinaryOrSkip(t, "less")
			term := c.StartTerminal(t, "sh", "-c", script)
			term.WaitText(t, "\n20")
			term.SendKeys(t, "q")
			term.WaitText(t, "left=0")
		})
	}
}

func testShellJobControl(t *testing.T, c *harness.Cluster) {
	testenv.FindBinaryOrSkip(t, "bash")
	term := c.StartTerminal(t, "bash", "--norc", "-i")
	term.SendKeys(t, "lockstep lock /wrapped/job --ttl 60s -- sh -c 'echo begun-$((1+1)); read x; echo read-$x'\n")
	term.WaitText(t, "begun-2")
	suspendWithCtrlZ(t, term)
	term.SendKeys(t, "fg\n")
	term.SendKeys(t, "word\n")
	term.WaitText(t, "read-word")
	term.SendKeys(t, "echo code-$?\n")
	term.WaitText(t, "code-0")
}

func suspendWithCtrlZ(t *testing.T, term *harness.Terminal) {
	t.Helper()
	term.SendKeys(t, "\x1a")
	harness.Eventually(t, "a prompt after the command was suspended", func() bool {
		_, after, _ := strings.Cut(term.Screen(), "Stopped")
		return strings.Contains(after, harness.ShellPrompt)
	})
}

// testClosedTerminalReleasesLock closes the terminal while the command is suspended.
func testClosedTerminalReleasesLock(t *testing.T, c *harness.Cluster) {
	term := c.StartTerminal(t, "sh", "-i")
	term.SendKeys(t, "lockstep lock /wrapped/closed --ttl 60s -- sh -c 'echo begun-$((1+1)); exec sleep 600'\n")
	term.WaitText(t, "begun-2")
	suspendWithCtrlZ(t, term)
	term.Close()
	code, out := c.RunCLI(t, "lock", "/wrapped/closed", "--wait", "20s", "--", "true")
	assert.Equal(t, 0, code, out)
}

func testExitsWithCommandSignal(t *testing.T, c *harness.Cluster) {
	for _, sig := range []syscall.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGQUIT, syscall.SIGHUP, syscall.SIGUSR1, syscall.SIGPIPE} {
		cmd := exec.Command(harness.BinaryPath(t, "lockstep"), "lock", "/wrapped/dies", "--", "sh", "-c", fmt.Sprintf("kill -%d $$", sig))
		cmd.Env = append(os.Environ(), "LOCKSTEP_DATA="+c.DataDir)
		out, err := cmd.CombinedOutput()
		var exit *exec.ExitError
		require.ErrorAs(t, err, &exit, "%s", out)
		ws, ok := exit.Sys().(syscall.WaitStatus)
		require.True(t, ok)
		assert.True(t, ws.Signaled() && ws.Signal() == sig, "%v: %v", sig, exit)
		assert.Empty(t, string(out))
	}
}

func testIgnoredSignalsStayIgnored(t *testing.T, c *harness.Cluster) {
	sh, err := exec.LookPath("sh")
	require.NoError(t, err)
	p := harness.StartProcess(t, harness.Command{Path: sh, Args: []string{
		"-c",
		`trap '' HUP; exec "$0" lock /wrapped/nohup -- sh -c 'echo begun; sleep 1; echo done'`, harness.BinaryPath(t, "lockstep"),
	}, Env: []string{"LOCKSTEP_DATA=" + c.DataDir}})
	p.WaitLineWithPrefix(t, "begun")
	require.NoError(t, syscall.Kill(-p.Pid(), syscall.SIGHUP))
	assert.Equal(t, 0, p.Wait(t), p.Output())
	assert.Contains(t, p.Output(), "done")

	if _, err := os.Stat("/proc/self/status"); err != nil {
		return
	}
	// The Go runtime installs handlers for all other signals, so the command gets their default actions.
	for _, ignored := range []string{"HUP INT", "TSTP", "TTIN TTOU"} {
		cmd := exec.Command(sh, "-c",
			"trap '' "+ignored+`; grep SigIgn /proc/self/status; exec "$0" lock /wrapped/ignored -- grep SigIgn /proc/self/status`,
			harness.BinaryPath(t, "lockstep"))
		cmd.Env = append(os.Environ(), "LOCKSTEP_DATA="+c.DataDir)
		out, err := cmd.Output()
		require.NoError(t, err)
		without, with, _ := strings.Cut(strings.TrimSpace(string(out)), "\n")
		assert.Equal(t, without, with, ignored)
	}
}

// testProcessGroupStopsGracefully stops a command whose main process exits immediately while
// another process is still saving state.
func testProcessGroupStopsGracefully(t *testing.T, c *harness.Cluster) {
	for name, stop := range map[string]func(p *harness.Process){
		"lockstep alone": func(p *harness.Process) { p.Signal(t, syscall.SIGTERM) },
		"all processes":  func(p *harness.Process) { require.NoError(t, syscall.Kill(-p.Pid(), syscall.SIGTERM)) },
		"revocation": func(*harness.Process) {
			code, out := c.RunCLI(t, "release", "/wrapped/saves", "--force")
			assert.Equal(t, 0, code, out)
		},
	} {
		t.Run(name, func(t *testing.T) {
			saved := filepath.Join(t.TempDir(), "saved")
			p := c.StartCLI(t, "lock", "/wrapped/saves", "--yield", "1m", "--ttl", "2m", "--", "sh", "-c",
				`sh -c 'trap "sleep 1; echo once >>$1; exit" TERM; echo begun; while :; do sleep 0.05; done' sh "$1"; true`, "sh", saved)
			p.WaitLineWithPrefix(t, "begun")
			stop(p)
			p.Wait(t)
			text, err := os.ReadFile(saved)
			require.NoError(t, err, "killed before it had saved")
			assert.Equal(t, "once\n", string(text))
		})
	}
}

func testMakeJobserver(t *testing.T, c *harness.Cluster) {
	testenv.FindBinaryOrSkip(t, "make")
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "Makefile"), []byte(
		"all: a b\na b:\n\t@+"+harness.BinaryPath(t, "lockstep")+
			" lock /wrapped/make/$@ -- $(MAKE) --no-print-directory sub\nsub: 1 2\n1 2:\n\t@echo part\n"), 0o600))
	cmd := exec.Command("make", "-j3", "--no-print-directory")
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "LOCKSTEP_DATA="+c.DataDir, "MAKEFLAGS=")
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", out)
	assert.NotContains(t, string(out), "jobserver")
	assert.Equal(t, 4, strings.Count(string(out), "part"))
}

func testUnusableTempDir(t *testing.T, c *harness.Cluster) {
	long := filepath.Join(t.TempDir(), strings.Repeat("x", 150))
	require.NoError(t, os.Mkdir(long, 0o700))
	for _, dir := range []string{"/does/not/exist", long} {
		p := harness.StartProcess(t, harness.Command{
			Path: harness.BinaryPath(t, "lockstep"), Args: []string{"lock", "/wrapped/tmp", "--", "echo", "fine"},
			Env: []string{"LOCKSTEP_DATA=" + c.DataDir, "TMPDIR=" + dir},
		})
		assert.Equal(t, 0, p.Wait(t), p.Output())
		assert.Equal(t, "fine", p.Output())
	}
}
