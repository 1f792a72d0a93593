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
	language, interpreter, dir, fileExtension string
}

// TestPythonAndTypeScriptClients tests the wheel and the npm package. LOCKSTEP_E2E_PYTHON and
// LOCKSTEP_E2E_NODE choose other interpreters.
func TestPythonAndTypeScriptClients(t *testing.T) {
	testenv.SkipIfShort(t, "packs and installs the clients")
	for _, program := range []string{"python3", "node", "npm"} {
		testenv.FindBinaryOrSkip(t, program)
	}
	all := []installedClient{installPythonClient(t), installTypeScriptClient(t)}
	t.Run("configuration", func(t *testing.T) { testClientConfigMatchesGo(t, all) })
	for _, l := range all {
		t.Run(l.language+" counts", l.testCounterWithLeaderKills)
	}
	t.Run("hosts", func(t *testing.T) { testClientsInAppServers(t, all[0], all[1]) })
	t.Run("proxies", func(t *testing.T) { testClientsBehindProxies(t, all) })
	t.Run("organisation", func(t *testing.T) {
		forEachExternalCA(t, func(t *testing.T, o externalCACluster) {
			t.Helper()
			o.checkCARotation(t, all)
		})
	})
	t.Run("impostor", func(t *testing.T) { testClientsIgnoreCommonName(t, all) })
	// The following subtests spend most of their time sleeping.
	t.Run("short-lived certificates", func(t *testing.T) {
		t.Parallel()
		testClientsSurviveCertRenewal(t, all)
	})
	t.Run("busy principal", func(t *testing.T) {
		t.Parallel()
		testClientsRenewOverRequestQuota(t, all)
	})
	t.Run("one node", func(t *testing.T) {
		t.Parallel()
		c := harness.StartCluster(t, harness.Options{NodeCount: 1})
		for _, l := range all {
			t.Run(l.language+" credentials", func(t *testing.T) { l.testAuthentication(t, c) })
			t.Run(l.language+" interrupt", func(t *testing.T) { l.testCtrlCCancelsWait(t, c) })
			t.Run(l.language+" election", func(t *testing.T) { l.testGuideLeaderStepsDown(t, c) })
		}
		t.Run("recipes", func(t *testing.T) { testClientsShareRunsAndRateLimits(t, c, all) })
	})
}

// TestClientAPIs runs the clients' own tests, api*.py and api.ts, against the installed packages.
func TestClientAPIs(t *testing.T) {
	testenv.SkipIfShort(t, "packs and installs the clients")
	for _, tc := range []struct {
		language, tool string
		install        func(testing.TB) installedClient
	}{
		{"python", "python3", installPythonClient},
		{"typescript", "npm", installTypeScriptClient},
	} {
		t.Run(tc.language, func(t *testing.T) {
			t.Parallel()
			testenv.FindBinaryOrSkip(t, tc.tool)
			l, c := tc.install(t), harness.StartCluster(t, harness.Options{NodeCount: 1})
			output := runBashScript(t, l.dir, fmt.Sprintf("LOCKSTEP_DATA=%q timeout 480 %q api%s", c.DataDir, l.interpreter, l.fileExtension))
			require.Regexp(t, `Ran [1-9]|pass [1-9]`, output)
			if tc.language == "python" {
				output = runBashScript(t, l.dir, fmt.Sprintf(`
					python3 -m pip install --target . --requirement "$root"/client/python/requirements-test.txt
					LOCKSTEP_DATA=%q timeout 240 %q -m unittest api_*.py`, c.DataDir, l.interpreter))
				require.Regexp(t, `Ran [1-9]`, output)
			}
		})
	}
}

// runBashScript runs a shell script in dir, with $root set to the checkout and the binaries under test in PATH.
func runBashScript(t testing.TB, dir, script string) string {
	t.Helper()
	root, err := filepath.Abs("..")
	require.NoError(t, err)
	cmd := exec.CommandContext(t.Context(), "bash", "-euc", script)
	cmd.Dir = dir
	cmd.Env = append(cmd.Environ(), "root="+root, "PATH="+filepath.Dir(harness.BinaryPath(t, "lockstep"))+":"+os.Getenv("PATH"))
	output, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", output)
	return string(output)
}

func installPythonClient(t testing.TB) installedClient {
	t.Helper()
	l := installedClient{"python", cmp.Or(os.Getenv("LOCKSTEP_E2E_PYTHON"), "python3"), t.TempDir(), ".py"}
	runBashScript(t, l.dir, `make -C "$root" wheel CLIENTS="$PWD"
		python3 -m pip install --target . ./*.whl
		test -e lockstep/py.typed
		for sql in "$root"/client/fence/*.sql; do
			cmp "$sql" "lockstep/sql/${sql##*/}" || { echo "copy $sql to client/python/lockstep/sql"; exit 1; }
		done
		cp "$root"/client/python/tests/*.py .`)
	return l
}

// installTypeScriptClient installs the npm package.
func installTypeScriptClient(t testing.TB) installedClient {
	t.Helper()
	l := installedClient{"typescript", cmp.Or(os.Getenv("LOCKSTEP_E2E_NODE"), "node"), t.TempDir(), ".js"}
	runBashScript(t, l.dir, `make -C "$root" npm CLIENTS="$PWD"
		modules=$root/client/typescript/node_modules
		echo '{"type": "module"}' > package.json
		npm install --prefer-offline --no-audit --no-fund ./*.tgz
		cp "$root"/client/typescript/test/*.ts .
		"$modules"/.bin/esbuild "$root"/client/typescript/src/worker/link.ts --bundle --platform=node --outfile=link.cjs
		"$modules"/.bin/tsc --strict --skipLibCheck --target es2025 --module nodenext --typeRoots "$modules"/@types --types node ./*.ts`)
	return l
}

func (i installedClient) startProgram(t testing.TB, data string, env []string, program string, args ...string) *harness.Process {
	t.Helper()
	interpreter, err := exec.LookPath(i.interpreter)
	require.NoError(t, err)
	return harness.StartProcess(t, harness.Command{
		Path: interpreter, Args: append([]string{program + i.fileExtension}, args...), Dir: i.dir,
		Env: append([]string{"LOCKSTEP_DATA=" + data, "PYTHONUNBUFFERED=1", "NODE_EXTRA_CA_CERTS="}, env...),
	})
}

func (i installedClient) testAuthentication(t *testing.T, c *harness.Cluster) {
	t.Helper()
	observer, foreign, path := c.NewClient(t), t.TempDir(), "/credentials/"+i.language
	harness.WriteClusterFiles(t, foreign, 1)
	password, issued, err := admin.New(observer).IssuePassword(t.Context(), "ci", "", admin.PasswordLimits{})
	require.NoError(t, err)
	ca := "LOCKSTEP_CA=" + c.DataDir + "/client/ca.pem"
	hold := func(data string, env ...string) *harness.Process {
		return i.startProgram(t, data, append(env, "LOCKSTEP_ENDPOINTS="+c.Nodes[0].Address), "app", "hold", path, "30")
	}

	p := hold("", ca, "LOCKSTEP_PASSWORD="+password)
	p.WaitLineWithPrefix(t, "holds ")
	value, err := observer.Value(t.Context(), path)
	require.NoError(t, err)
	require.EqualValues(t, "mine", value.Data)
	p.SendLine("")
	p.WaitLineWithPrefix(t, "released")

	_, err = admin.New(observer).RevokePassword(t.Context(), issued.ID)
	require.NoError(t, err)
	hold("", ca, "LOCKSTEP_PASSWORD="+password).WaitLineWithPrefix(t, "failed Denied")
	require.Contains(t, hold(foreign).WaitLineWithPrefix(t, "failed ConfigError"), "certificate")
	require.Contains(t, hold(c.DataDir, "LOCKSTEP_CLUSTER=other").WaitLineWithPrefix(t, "failed ConfigError"), "expected other")
	cert, key := "LOCKSTEP_CERT="+foreign+"/client/client.pem", "LOCKSTEP_KEY="+foreign+"/client/client-key.pem"
	require.Contains(t, hold("", ca, cert, "LOCKSTEP_KEY=absent.pem").WaitLineWithPrefix(t, "failed ConfigError"), "absent.pem")
	require.Regexp(t, "^(ConfigError|Denied)", hold("", ca, cert, key).WaitLineWithPrefix(t, "failed "))
}

func (i installedClient) testCtrlCCancelsWait(t *testing.T, c *harness.Cluster) {
	t.Helper()
	observer, path := c.NewClient(t), "/interrupt/"+i.language
	_, err := observer.Acquire(t.Context(), path)
	require.NoError(t, err)
	p := i.startProgram(t, c.DataDir, nil, "app", "hold", path, "30")
	harness.Eventually(t, "a waiter", func() bool { return len(listWaiterIDs(t, observer, path)) == 1 })
	p.Signal(t, syscall.SIGINT)
	require.Equal(t, 128+int(syscall.SIGINT), p.Wait(t), p.Output())
	require.Empty(t, listWaiterIDs(t, observer, path))
}

func listWaiterIDs(t *testing.T, observer *client.Client, prefix string) (waiters []client.WaiterID) {
	t.Helper()
	for w, err := range observer.ListWaiters(t.Context(), prefix).All() {
		require.NoError(t, err)
		waiters = append(waiters, w.Waiter)
	}
	return waiters
}
