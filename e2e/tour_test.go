//go:build unix

package e2e

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/e2e/harness"
	"lockstep/internal/testenv"
)

var updateTour = flag.Bool("update", false, "write what the commands of the tour print to docs/get-started/cluster-tutorial.md")

const (
	tourPage   = "../docs/get-started/cluster-tutorial.md"
	tourBegins = "\n## 1. Create certificates\n"
	// tourPorts is the common prefix of the node addresses.
	tourPorts = "127.0.0.1:74"
)

// TestTourOfOperations runs the commands in docs/get-started/cluster-tutorial.md in one shell and
// checks their output against the docs.
func TestTourOfOperations(t *testing.T) {
	testenv.SkipIfShort(t, "follows a whole page of the documentation")
	page, err := os.ReadFile(tourPage)
	require.NoError(t, err)
	_, tour, found := strings.Cut(string(page), tourBegins)
	require.True(t, found)
	var all console
	for _, c := range consoles(tour) {
		all.commands = append(all.commands, c.commands...)
	}
	require.Greater(t, len(all.commands), 20)

	bash, err := exec.LookPath("bash")
	require.NoError(t, err)
	ports := freePorts(t)
	shell := harness.Start(t, harness.Command{
		Path: bash, Args: []string{"-c", strings.ReplaceAll(all.script(), tourPorts, ports)}, Dir: t.TempDir(),
		Env: []string{"PATH=" + filepath.Dir(harness.Binary(t, "lockstep")) + string(os.PathListSeparator) + os.Getenv("PATH")},
	})
	shell.Wait(t)
	said := strings.Split(strings.ReplaceAll(shell.Output()+"\n", ports, tourPorts), marker+"\n")
	require.Len(t, said, len(all.commands)+1, "%s", said)
	if *updateTour {
		rewrite(t, string(page), all, said[1:])
		return
	}
	for i, command := range all.commands {
		require.Equal(t, settled(command.says), settled(said[i+1]), command.line) // the next steps depend on this one
	}
}

// freePorts returns a replacement for tourPorts whose ports are free. It has the same length to
// preserve table layout.
func freePorts(t *testing.T) string {
	t.Helper()
	for range 100 {
		prefix := fmt.Sprintf("127.0.0.1:%d", 20+rand.IntN(70))
		if allFree(prefix) {
			return prefix
		}
	}
	require.Fail(t, "no free ports")
	return ""
}

func allFree(prefix string) bool {
	for port := 11; port <= 26; port++ {
		address := fmt.Sprintf("%s%d", prefix, port)
		udp, err := net.ListenPacket("udp", address)
		if err != nil {
			return false
		}
		_ = udp.Close()
		tcp, err := net.Listen("tcp", address)
		if err != nil {
			return false
		}
		_ = tcp.Close()
	}
	return true
}

// varying describes everything in the output of the tour that differs between runs.
var varying = []struct {
	what *regexp.Regexp
	name string
}{
	{regexp.MustCompile(`\b[0-9a-f]{32}\b`), "ID"},
	{regexp.MustCompile(`\b20\d\d-\d\d-\d\d( \d\d:\d\d:\d\d UTC)?`), "TIME"},
	{spans, "DURATION"},
	{regexp.MustCompile(`\b[1-9]\d{15}\b`), "TOKEN"}, // the tokens and the epoch of a restored cluster contain the time
	{regexp.MustCompile(`\bepoch [1-9]\d{9}\b`), "epoch NUMBER"},
	{regexp.MustCompile(`\b\d+ B\b`), "SIZE"},
	{regexp.MustCompile(`\blockstepd/[^\s.]+(\.[^\s.]+)*`), "VERSION"},
	{regexp.MustCompile(`\b(leader|follower)( +\d+){4} `), "VOTER "}, // term, position, lag and snapshot
	{regexp.MustCompile(`\bleader n\d\b`), "leader NODE"},
	{regexp.MustCompile(`leader: n\d`), "leader: NODE"},
	{regexp.MustCompile(`\bby n\d, `), "by NODE, "}, // any node can make the backup
	{regexp.MustCompile(`(?m)\b(leader|connected)$`), "WORKS"},
	{spaces, " "}, // table padding
}

// settled masks output that varies between runs.
func settled(text string) string {
	for _, v := range varying {
		text = v.what.ReplaceAllString(text, v.name)
	}
	return text
}

func TestSettledKeepsEverythingElse(t *testing.T) {
	assert.Equal(t, settled("leader n1, epoch 1797909518, 3.6s, lockstepd/v1.2.3."),
		settled("leader n2, epoch 1797909519, 74ms, lockstepd/fc703db."))
	for _, pair := range [][2]string{
		{"token 3", "token 4"},
		{"n1 is now a voter", "n2 is now a voter"},
		{"epoch 1", "epoch 2"},
		{"127.0.0.1:7411", "127.0.0.1:7412"},
		{"n3 follower 1 2 3 4 5s", "n3 no response"},
		{"n3 yes known connected", "n3 yes known not connected"},
		{"lockstepd/v1.2.\nSaved", "lockstepd/v1.2.\nLost"},
	} {
		assert.NotEqual(t, settled(pair[0]), settled(pair[1]))
	}
}

// rewrite updates the docs with the actual output.
func rewrite(t *testing.T, page string, c console, said []string) {
	t.Helper()
	done, rest, found := strings.Cut(page, tourBegins)
	require.True(t, found)
	done += tourBegins
	for i, command := range c.commands {
		line := "$ " + strings.ReplaceAll(command.line, "\n", "\n> ") + "\n"
		before, after, found := strings.Cut(rest, line+command.says)
		require.True(t, found, line)
		done, rest = done+before+line+said[i], after
	}
	require.NoError(t, os.WriteFile(tourPage, []byte(done+rest), 0o600))
}
