//go:build unix

package e2e

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/e2e/harness"
)

func TestMetricsEndpointAndTopCommand(t *testing.T) {
	t.Parallel()
	const token = "0123456789abcdef0123456789abcdef"
	file := filepath.Join(t.TempDir(), "token")
	require.NoError(t, os.WriteFile(file, []byte(token), 0o600))
	c := harness.StartCluster(t, harness.Options{ServeArgs: []string{"--admin-token", file}})
	code, out := c.RunCLI(t, "lock", "/jobs/a", "--", "true")
	require.Zero(t, code, out)

	t.Run("metrics", func(t *testing.T) {
		get := func(path, bearer string) (int, string) {
			request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+c.WaitLeader(t).AdminAddress+path, nil)
			require.NoError(t, err)
			request.Header.Set("Authorization", "Bearer "+bearer)
			response, err := http.DefaultClient.Do(request)
			require.NoError(t, err)
			defer response.Body.Close()
			body, err := io.ReadAll(response.Body)
			require.NoError(t, err)
			return response.StatusCode, string(body)
		}
		code, _ := get("/readyz", "")
		assert.Equal(t, http.StatusOK, code)
		code, _ = get("/metrics", "another")
		assert.Equal(t, http.StatusUnauthorized, code)
		code, body := get("/metrics", token)
		assert.Equal(t, http.StatusOK, code)
		assert.Contains(t, body, "\nlockstep_leader 1\n")
		assert.Contains(t, body, "\nlockstep_acquire_duration_seconds_count{lock_namespace=\"/jobs\"} 1\n")
		assert.Contains(t, body, "\nlockstep_peer_connected{peer=")
	})

	// A full-screen program that exits without cleaning up leaves the terminal unusable.
	t.Run("top restores the terminal", func(t *testing.T) {
		for how, keys := range map[string]string{"quit": "q", "interrupt": "\x03", "suspend": "\x1a"} {
			t.Run(how, func(t *testing.T) {
				term := c.StartTerminal(t, "bash", "--norc", "--noprofile", "-i")
				term.WaitText(t, harness.ShellPrompt)
				term.SendKeys(t, "lockstep top\n")
				term.WaitText(t, "REQUESTS/S")
				term.SendKeys(t, keys)
				after := func() string {
					_, after, _ := strings.Cut(term.Screen(), "\x1b[?1049l") // leaves the alternate screen
					return after
				}
				harness.Eventually(t, "the prompt", func() bool { return strings.Contains(after(), harness.ShellPrompt) })
				term.SendKeys(t, "stty -a; echo $((40 + 2))\n")
				term.WaitText(t, "\n42\n")
				assert.Contains(t, after(), " icanon")
				assert.Contains(t, after(), " echo ")
				assert.Contains(t, after(), "\x1b[?25h", "the cursor is hidden")
				if how == "suspend" {
					term.SendKeys(t, "fg\n")
					harness.Eventually(t, "top again", func() bool {
						return strings.LastIndex(term.Screen(), "\x1b[?1049h") > strings.LastIndex(term.Screen(), "\n42\n")
					})
					term.SendKeys(t, "q")
				}
			})
		}
	})

	t.Run("only a terminal gets a part of a long list", func(t *testing.T) {
		args := []string{"acquire", "--ttl", "10m"}
		for i := range 120 {
			args = append(args, fmt.Sprint("/many/", i))
			if i%60 == 59 {
				code, out := c.RunCLI(t, args...)
				require.Zero(t, code, out)
				args = args[:3]
			}
		}
		code, out := c.RunCLI(t, "locks", "--search", "MANY", "--sort", "age")
		require.Zero(t, code, out)
		assert.Equal(t, 120, strings.Count(out, "\n/many/"))
		term := c.StartTerminal(t, "bash", "--norc", "--noprofile", "-i")
		term.WaitText(t, harness.ShellPrompt)
		term.SendKeys(t, "lockstep locks /many\n")
		term.WaitText(t, "20 more not shown (120 total)")
	})

	t.Run("top without a terminal", func(t *testing.T) {
		code, out := c.RunCLI(t, "top", "--interval", "100ms")
		require.Zero(t, code, out)
		assert.Contains(t, out, "REQUESTS/S")
		assert.NotContains(t, out, "\x1b")
	})
}
