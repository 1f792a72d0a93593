//go:build unix

package e2e

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/e2e/harness"
	"lockstep/internal/testenv"
)

// installedClient is a client package installed in a directory with its test programs.
type installedClient struct {
	name, interpreter, dir, extension string
}

// TestClients tests the wheel and the npm package. LOCKSTEP_E2E_PYTHON and LOCKSTEP_E2E_NODE choose other interpreters.
func TestClients(t *testing.T) {
	testenv.SkipIfShort(t, "packs and installs the clients")
	for _, program := range []string{"python3", "flit", "node", "npm"} {
		testenv.FindBinaryOrSkip(t, program)
	}
	all := []installedClient{installWheel(t), installTarball(t)}
	t.Run("configuration", func(t *testing.T) { clientConfigMatchesGo(t, all) })
	for _, l := range all {
		t.Run(l.name+" counts", l.countsWhileLeadersDie)
	}
	t.Run("hosts", func(t *testing.T) { clientsRunInAppServers(t, all[0], all[1]) })
	t.Run("proxies", func(t *testing.T) { clientsWorkBehindProxies(t, all) })
	t.Run("unreliable proxy", func(t *testing.T) { clientsBearLostAndRepeatedRequests(t, all) })
	t.Run("organisation", func(t *testing.T) {
		withEachCA(t, func(t *testing.T, o organisation) {
			t.Helper()
			o.rotatesCA(t, all)
		})
	})
	t.Run("impostor", func(t *testing.T) { clientsIgnoreCommonName(t, all) })
	// The following subtests spend most of their time sleeping.
	t.Run("short-lived certificates", func(t *testing.T) {
		t.Parallel()
		clientsSurviveRenewals(t, all)
	})
	t.Run("missed events", func(t *testing.T) {
		t.Parallel()
		clientsDistrustHeartbeatsWithoutEvents(t, all)
	})
	t.Run("busy principal", func(t *testing.T) {
		t.Parallel()
		clientsGetThroughWhileBusy(t, all)
	})
	t.Run("one node", func(t *testing.T) {
		t.Parallel()
		c := harness.StartCluster(t, harness.Options{Nodes: 1})
		for _, l := range all {
			t.Run(l.name+" API", func(t *testing.T) {
				output := clientScript(t, l.dir, fmt.Sprintf("LOCKSTEP_DATA=%q timeout 300 %q api%s", c.Data, l.interpreter, l.extension))
				require.Regexp(t, `Ran [1-9]|pass [1-9]`, output)
			})
			t.Run(l.name+" credentials", func(t *testing.T) { l.authenticatesClient(t, c) })
			t.Run(l.name+" interrupt", func(t *testing.T) { l.withdrawsAtCtrlC(t, c) })
		}
		t.Run("recipes", func(t *testing.T) { clientsShareRunsAndRateLimits(t, c, all) })
	})
}

// clientScript runs a shell script in dir, with $root set to the checkout and the binaries under test in PATH.
func clientScript(t testing.TB, dir, script string) string {
	t.Helper()
	root, err := filepath.Abs("..")
	require.NoError(t, err)
	cmd := exec.CommandContext(t.Context(), "bash", "-euc", script)
	cmd.Dir = dir
	cmd.Env = append(cmd.Environ(), "root="+root, "PATH="+filepath.Dir(harness.Binary(t, "lockstep"))+":"+os.Getenv("PATH"))
	output, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", output)
	return string(output)
}

func installWheel(t testing.TB) installedClient {
	t.Helper()
	l := installedClient{"python", cmp.Or(os.Getenv("LOCKSTEP_E2E_PYTHON"), "python3"), t.TempDir(), ".py"}
	clientScript(t, l.dir, `make -C "$root" wheel CLIENTS="$PWD"
		python3 -m pip install --no-index --target . ./*.whl
		test -e lockstep/py.typed
		cp "$root"/client/python/tests/*.py .`)
	return l
}

// installTarball installs the npm package. It works offline if node_modules is already present.
func installTarball(t testing.TB) installedClient {
	t.Helper()
	l := installedClient{"typescript", cmp.Or(os.Getenv("LOCKSTEP_E2E_NODE"), "node"), t.TempDir(), ".js"}
	clientScript(t, l.dir, `make -C "$root" npm CLIENTS="$PWD"
		modules=$root/client/typescript/node_modules
		echo '{"type": "module"}' > package.json
		npm install --offline --no-audit --no-fund ./*.tgz
		cp "$root"/client/typescript/test/*.ts .
		"$modules"/.bin/esbuild "$root"/client/typescript/src/worker/{names,link,http}.ts \
			--bundle --splitting --platform=node --format=esm --outdir=.
		"$modules"/.bin/tsc --strict --skipLibCheck --target es2022 --lib es2022 --module nodenext --typeRoots "$modules"/@types ./*.ts`)
	return l
}

func (l installedClient) start(t testing.TB, data string, env []string, program string, args ...string) *harness.Process {
	t.Helper()
	interpreter, err := exec.LookPath(l.interpreter)
	require.NoError(t, err)
	return harness.Start(t, harness.Command{
		Path: interpreter, Args: append([]string{program + l.extension}, args...), Dir: l.dir,
		Env: append([]string{"LOCKSTEP_DATA=" + data, "PYTHONUNBUFFERED=1", "NODE_EXTRA_CA_CERTS="}, env...),
	})
}

func (l installedClient) authenticatesClient(t *testing.T, c *harness.Cluster) {
	t.Helper()
	observer, foreign, path := c.Client(t), t.TempDir(), "/credentials/"+l.name
	harness.Prepare(t, foreign, 1)
	password, issued, err := admin.New(observer).IssuePassword(t.Context(), "ci", "", admin.PasswordLimits{})
	require.NoError(t, err)
	ca := "LOCKSTEP_CA=" + c.Data + "/client/ca.pem"
	hold := func(data string, env ...string) *harness.Process {
		return l.start(t, data, append(env, "LOCKSTEP_ENDPOINTS="+c.Nodes[0].Address), "app", "hold", path, "30")
	}

	p := hold("", ca, "LOCKSTEP_PASSWORD="+password)
	p.Line(t, "holds ")
	value, err := observer.Value(t.Context(), path)
	require.NoError(t, err)
	require.EqualValues(t, "mine", value.Data)
	p.Send("")
	p.Line(t, "released")

	_, err = admin.New(observer).RevokePassword(t.Context(), issued.ID)
	require.NoError(t, err)
	hold("", ca, "LOCKSTEP_PASSWORD="+password).Line(t, "failed Denied")
	require.Contains(t, hold(foreign).Line(t, "failed ConfigError"), "certificate")
	require.Contains(t, hold(c.Data, "LOCKSTEP_CLUSTER=other").Line(t, "failed ConfigError"), "expected other")
	cert, key := "LOCKSTEP_CERT="+foreign+"/client/client.pem", "LOCKSTEP_KEY="+foreign+"/client/client-key.pem"
	require.Contains(t, hold("", ca, cert, "LOCKSTEP_KEY=absent.pem").Line(t, "failed ConfigError"), "absent.pem")
	require.Regexp(t, "^(ConfigError|Denied)", hold("", ca, cert, key).Line(t, "failed "))
}

func (l installedClient) withdrawsAtCtrlC(t *testing.T, c *harness.Cluster) {
	t.Helper()
	observer, path := c.Client(t), "/interrupt/"+l.name
	_, err := observer.Acquire(t.Context(), path)
	require.NoError(t, err)
	p := l.start(t, c.Data, nil, "app", "hold", path, "30")
	harness.Eventually(t, "a waiter", func() bool { return len(waitersBelow(t, observer, path)) == 1 })
	p.Signal(t, syscall.SIGINT)
	require.Equal(t, 128+int(syscall.SIGINT), p.Wait(t), p.Output())
	require.Empty(t, waitersBelow(t, observer, path))
}

func waitersBelow(t *testing.T, observer *client.Client, prefix string) (waiters []client.WaiterID) {
	t.Helper()
	for w, err := range observer.ListWaiters(t.Context(), prefix).All() {
		require.NoError(t, err)
		waiters = append(waiters, w.Waiter)
	}
	return waiters
}
