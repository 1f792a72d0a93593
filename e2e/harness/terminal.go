//go:build unix

package harness

import (
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/creack/pty"
	"github.com/stretchr/testify/require"
)

// Terminal is a shell on its own pseudo-terminal. `lockstep` is on its PATH.
type Terminal struct {
	ptyFile *os.File
	cmd     *exec.Cmd

	mu     sync.Mutex
	screen strings.Builder
	closed atomic.Bool
}

// ShellPrompt is what interactive shells print when they are ready.
const ShellPrompt = "ready> "

// StartTerminal starts a program on a terminal.
func (c *Cluster) StartTerminal(t testing.TB, program string, args ...string) *Terminal {
	t.Helper()
	cmd := exec.Command(program, args...)
	cmd.Env = append(os.Environ(), "LOCKSTEP_DATA="+c.DataDir,
		"PATH="+filepath.Dir(BinaryPath(t, "lockstep"))+":"+os.Getenv("PATH"), "TERM=xterm", "PS1="+ShellPrompt)
	file, err := pty.StartWithSize(cmd, &pty.Winsize{Rows: 24, Cols: 200})
	require.NoError(t, err)
	term := &Terminal{ptyFile: file, cmd: cmd}
	go func() {
		_, _ = io.Copy(term, file) // returns once either side closes the terminal
		term.closed.Store(true)
	}()
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("the screen of %s %s:\n%s", program, strings.Join(args, " "), term.Screen())
		}
		term.Close()
	})
	return term
}

// Write appends to the captured output.
func (t *Terminal) Write(p []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.screen.Write(p)
}

// SendKeys sends keystrokes to the terminal.
func (t *Terminal) SendKeys(tb testing.TB, keys string) {
	tb.Helper()
	_, err := t.ptyFile.WriteString(keys)
	require.NoError(tb, err)
}

// Screen returns everything that was printed.
func (t *Terminal) Screen() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return strings.ReplaceAll(t.screen.String(), "\r\n", "\n")
}

// WaitText waits until text appears on the screen.
func (t *Terminal) WaitText(tb testing.TB, text string) {
	tb.Helper()
	Eventually(tb, text+" on the terminal", func() bool { return strings.Contains(t.Screen(), text) })
}

// WaitClosed waits until no process has the terminal open.
func (t *Terminal) WaitClosed(tb testing.TB) {
	tb.Helper()
	Eventually(tb, "the end of the terminal's programs", t.closed.Load)
}

// Close closes the terminal, as when its window is closed.
func (t *Terminal) Close() {
	_ = t.ptyFile.Close()
	_ = t.cmd.Process.Kill()
	_ = t.cmd.Wait()
}
