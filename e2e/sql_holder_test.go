//go:build unix

package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/e2e/harness"
	"lockstep/internal/testenv"
)

// sqlHolderScript acquires a lease and extends it until the file $GO exists. It then writes $STATE using the
// database CLI, even if the lease has expired. It calls the fence if $VERB is set.
const sqlHolderScript = `
lease=$(curl -fsS "$API/Acquire" -d '{"path": "/orders/42", "ttlMs": 1000, "waitMs": -1}')
numbers=$(echo "$lease" | jq -r '.token + ", " + .floor') secret=$(echo "$lease" | jq '{secret}')
echo granted
until [ -e "$GO" ]; do curl -so /dev/null "$API/Extend" -d "$secret"; sleep 0.2; done
fence="$VERB lockstep_fence('/orders/42', $numbers);"
echo "BEGIN; ${VERB:+$fence} UPDATE orders SET state = '$STATE'; COMMIT;" | "$@"
curl -so /dev/null "$API/Release" -d "$secret"
`

// testRejectsSuspendedHolder suspends a holder until its successor has acquired the lock and written.
func (s *sqlServer) testRejectsSuspendedHolder(t *testing.T) {
	testenv.FindBinaryOrSkip(t, "curl")
	testenv.FindBinaryOrSkip(t, "jq")
	_, address := startDevCluster(t)
	writeLate := func(verb string) *harness.Process {
		start := func(state, file string) *harness.Process {
			return harness.StartProcess(t, harness.Command{
				Path: "/bin/sh", Args: append([]string{"-euc", sqlHolderScript, "holder"}, s.cliCommand...),
				Env: []string{"API=" + address + "/lockstep.v1.LeaseService", "VERB=" + verb, "STATE=" + state, "GO=" + file},
			})
		}
		file := filepath.Join(t.TempDir(), "go")
		old := start("late", file)
		old.WaitLineWithPrefix(t, "granted")
		old.Signal(t, syscall.SIGSTOP)
		next := start("paid", "/")
		require.Zero(t, next.Wait(t), next.Output())
		require.NoError(t, os.WriteFile(file, nil, 0o600))
		old.Signal(t, syscall.SIGCONT)
		return old
	}

	old := writeLate("")
	assert.Zero(t, old.Wait(t), old.Output())
	assert.Equal(t, "late", s.queryValue(t, "SELECT state FROM orders"), "the lock alone does not stop the late write")

	old = writeLate(s.fenceVerb)
	assert.NotZero(t, old.Wait(t))
	assert.Contains(t, old.Output(), sqlStateStaleToken)
	assert.Equal(t, "paid", s.queryValue(t, "SELECT state FROM orders"))
}

// startDevCluster starts `lockstepd dev` and returns its data directory and plain HTTP URL.
func startDevCluster(t *testing.T) (data, address string) {
	t.Helper()
	data = t.TempDir()
	harness.WriteClusterFiles(t, data, 3)
	p := harness.StartProcess(t, harness.Command{Path: harness.BinaryPath(t, "lockstepd"), Args: []string{"dev", "--data", data}})
	t.Cleanup(func() { // the nodes must end before their directory is removed
		p.Signal(t, syscall.SIGINT)
		p.Wait(t)
	})
	harness.Eventually(t, "health", func() bool { return p.Exited() || strings.Contains(p.Output(), "The cluster is healthy") })
	text, err := os.ReadFile(filepath.Join(data, "client", "http"))
	require.NoError(t, err, p.Output())
	return data, strings.TrimSpace(string(text))
}
