//go:build unix

package localcluster

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func runScript(t *testing.T, script string, input ...string) (lines []string, code int) {
	t.Helper()
	path, err := exec.LookPath("sh")
	require.NoError(t, err)
	p, err := StartProcess(Command{Path: path, Args: []string{"-c", script}, Env: []string{"A=1", "A=2"}, OnLine: func(line []byte) {
		lines = append(lines, string(line))
	}})
	require.NoError(t, err)
	t.Cleanup(p.Kill)
	for _, text := range input {
		p.WriteStdin([]byte(text))
	}
	<-p.ExitedCh()
	return lines, p.ExitCode()
}

func TestLinesAreNotSplit(t *testing.T) {
	long := strings.Repeat("x", 300<<10)
	lines, code := runScript(t, `printf on; printf 'e\ntwo\n' >&2; read long; echo "$long"; printf $A; exit 3`, long, "\n")
	assert.Equal(t, []string{"one\n", "two\n", long + "\n", "2"}, lines)
	assert.Equal(t, 3, code)
}

func TestWriteStdinDoesNotBlock(t *testing.T) {
	_, code := runScript(t, "kill -9 $$", strings.Repeat("x", 1<<20), "y")
	assert.Equal(t, 128+9, code)
}
