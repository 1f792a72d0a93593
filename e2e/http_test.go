//go:build linux

package e2e

import (
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/e2e/harness"
	"lockstep/internal/testenv"
)

// curlAcquire requests a shared lock and returns the response headers and body.
func curlAcquire(address string, args ...string) string {
	args = append(args, "-si", address+"/lockstep.v1.LeaseService/Acquire", "-d", `{"path":"/curl","mode":"MODE_SHARED"}`)
	out, _ := exec.Command("curl", args...).CombinedOutput()
	return string(out)
}

func TestNodeServesHTTPOnlyToAuthenticatedClients(t *testing.T) {
	t.Parallel()
	testenv.FindBinaryOrSkip(t, "curl")
	c := harness.StartCluster(t, harness.Options{NodeCount: 1})
	node := c.WaitLeader(t)
	foreign, _ := harness.WriteClusterFiles(t, t.TempDir(), 1)
	curlAs := func(file string, more ...string) string {
		return curlAcquire("https://"+node.Address,
			append(more, "--cacert", filepath.Join(c.DataDir, "client", "ca.pem"), "--cert", file+".pem", "--key", file+"-key.pem")...)
	}
	kept := dialLeaseService(t, c, node)
	require.NoError(t, newHTTPCycle(kept.post, "/kept")())
	// HTTP/2 has no deadline for the first request.
	anonymous, err := tls.Dial("tcp", node.Address, &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"h2"}})
	require.NoError(t, err)
	defer anonymous.Close()
	_, err = io.WriteString(anonymous, "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\x00\x00\x00\x04\x00\x00\x00\x00\x00")
	require.NoError(t, err)

	for _, version := range []string{"--http1.0", "--http1.1", "--http2", "--no-alpn"} {
		assert.Contains(t, curlAs(filepath.Join(c.DataDir, "client", "client"), version), `"token":`, version)
	}
	assert.Regexp(t, "(?s) 401.*trusts only", curlAs(filepath.Join(foreign.ClientDir(), "client")))
	assert.Regexp(t, "(?s) 401.*not a client principal", curlAs(filepath.Join(c.DataDir, node.Name, "node")))
	assert.Regexp(t, "(?s) 401.*no credentials", curlAcquire("https://"+node.Address, "--insecure"))
	assert.Regexp(t, "(?s) 400.*use https://", curlAcquire("http://"+node.Address))

	require.NoError(t, anonymous.SetDeadline(time.Now().Add(time.Minute)))
	_, err = io.ReadAll(anonymous)
	require.NotErrorIs(t, err, os.ErrDeadlineExceeded)
	require.NoError(t, newHTTPCycle(kept.post, "/kept")())
}

// These tests require the real binaries, unlike TestTerraformLockAndUnlock in gateway/httpapi.
func TestOpenTofuLocksItsState(t *testing.T)  { testTerraformStateLocking(t, "tofu") }
func TestTerraformLocksItsState(t *testing.T) { testTerraformStateLocking(t, "terraform") }

func testTerraformStateLocking(t *testing.T, name string) {
	t.Helper()
	t.Parallel()
	program := testenv.FindBinaryOrSkip(t, name)
	c, dir := harness.StartCluster(t, harness.Options{NodeCount: 1}), t.TempDir()
	states := httptest.NewServer(http.NotFoundHandler())
	defer states.Close()
	page, err := os.ReadFile("../docs/guides/terraform.md")
	require.NoError(t, err)
	_, backend, _ := strings.Cut(string(page), "```hcl")
	backend, _, _ = strings.Cut(backend, "```")
	backend = strings.NewReplacer("https://state.example.com", states.URL, "locks.example.com:7411", c.WaitLeader(t).Address).Replace(backend)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "main.tf"), []byte(backend+`resource "terraform_data" "x" {}`), 0o600))
	env := []string{"TF_CLI_ARGS=-no-color", "CHECKPOINT_DISABLE=1", "TF_HTTP_USERNAME=state", "TF_HTTP_PASSWORD=of the state's server"}
	for variable, file := range map[string]string{"CA_CERTIFICATE": "ca.pem", "CERTIFICATE": "client.pem", "PRIVATE_KEY": "client-key.pem"} {
		pem, err := os.ReadFile(filepath.Join(c.DataDir, "client", file))
		require.NoError(t, err)
		env = append(env, fmt.Sprintf("TF_HTTP_CLIENT_%s_PEM=%s", variable, pem))
	}
	start := func(args ...string) *harness.Process {
		return harness.StartProcess(t, harness.Command{Path: program, Args: append([]string{"-chdir=" + dir}, args...), Env: env})
	}
	run := func(code int, args ...string) *harness.Process {
		p := start(args...)
		require.Equal(t, code, p.Wait(t), p.Output())
		return p
	}
	run(0, "init")
	run(0, "plan")
	crashes := start("apply")
	crashes.WaitLineWithPrefix(t, "Do you want to perform")
	crashes.Kill(t)
	run(1, "force-unlock", "-force", "00000000-0000-0000-0000-000000000000")
	rejected := run(1, "plan").Output()
	waits := start("plan", "-lock-timeout=1m")
	if name == "tofu" {
		require.Contains(t, rejected, "OperationTypeApply")
		_, id, _ := strings.Cut(rejected, "  ID:")
		run(0, "force-unlock", "-force", strings.Fields(id)[0])
	} else { // its "Lock Info" describes its own request
		require.Contains(t, rejected, "already locked")
		require.Contains(t, newCLIRunner(t, c)(0, "locks /terraform/prod"), "Terraform run by")
		newCLIRunner(t, c)(0, "release /terraform/prod/#state --force --now")
	}
	require.Zero(t, waits.Wait(t), waits.Output())

	// The node is down for longer than the default of three attempts to unlock.
	env = append(env, "TF_LOG=debug")
	unlocks := start("apply")
	unlocks.WaitLineWithPrefix(t, "Do you want to perform")
	c.Nodes[0].Kill(t)
	unlocks.SendLine("no")
	harness.Eventually(t, "three failed attempts", func() bool { return strings.Count(unlocks.Output(), "request failed") >= 3 })
	c.Nodes[0].Start(t)
	unlocks.Wait(t)
	c.WaitLeader(t)
	run(0, "plan")
}
