//go:build unix

package e2e

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/e2e/harness"
)

// testNestedLockEnvironment checks that a command under nested locks gets the innermost locks' environment
// variables and a control socket for the same grants.
func testNestedLockEnvironment(t *testing.T, c *harness.Cluster) {
	lockstep := harness.BinaryPath(t, "lockstep")
	const printEnv = `env | grep ^LOCKSTEP_ | sort; "$0" validate | grep "^LOCKSTEP_TOKEN=$LOCKSTEP_TOKEN LOCKSTEP_FLOOR=$LOCKSTEP_FLOOR "`
	envUnder := func(t *testing.T, words string) string {
		t.Helper()
		args := strings.Fields(strings.ReplaceAll(words, "lockstep", lockstep))
		code, out := c.RunCLI(t, append(args, "--", "sh", "-c", printEnv, lockstep)...)
		require.Equal(t, 0, code, out)
		return maskVariableOutput(out)
	}
	for _, x := range []struct{ name, outer, inner string }{
		{"lock in lock", "lock /cli/outer --", "lock /cli/inner"},
		{"one lock in three", "lock /cli/outer /cli/a /cli/b --", "lock /cli/inner"},
		{"three locks in one", "lock /cli/outer --", "lock /cli/inner shared:/cli/a 2of5:/cli/b"},
		{"three levels", "lock /cli/outer /cli/a -- lockstep lock /cli/middle /cli/b /cli/c --", "lock /cli/inner /cli/d"},
		{"elect in lock", "lock /cli/outer --", "elect inner"},
		{"lock in elect", "elect outer --", "lock /cli/inner"},
		{"the same lock", "lock /cli/same --mode IS --", "lock /cli/same --mode IX"},
		{"counting locks", "lock /cli/outer --permits 1/2 --", "lock /cli/inner --permits 1/3"},
		{
			"exported by the caller",
			"lock /cli/outer -- env LOCKSTEP_TOKEN=1 LOCKSTEP_PATH_2= LOCKSTEP_FLOOR_99=1 LOCKSTEP_MODE=shared", "lock /cli/inner",
		},
	} {
		t.Run(x.name, func(t *testing.T) {
			assert.Equal(t, envUnder(t, x.inner), envUnder(t, x.outer+" lockstep "+x.inner))
		})
	}
}
