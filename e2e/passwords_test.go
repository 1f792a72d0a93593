//go:build unix

package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/e2e/harness"
	"lockstep/internal/testenv"
	"lockstep/transport/certs/pki"
	"lockstep/transport/password"
)

// newCLIRunner returns a function that runs a lockstep command, checks its exit code, and returns its output.
func newCLIRunner(t *testing.T, c *harness.Cluster) func(want int, line string) string {
	t.Helper()
	return func(want int, line string) string {
		t.Helper()
		code, out := c.RunCLI(t, strings.Fields(line)...)
		require.Equal(t, want, code, out)
		return out
	}
}

func TestPasswordsIssueLimitAndRevoke(t *testing.T) {
	t.Parallel()
	run := newCLIRunner(t, harness.StartCluster(t, harness.Options{}))
	assert.Contains(t, run(0, "passwords"), "lockstep passwords issue PRINCIPAL")
	assert.Contains(t, run(0, "passwords issue early"), "the ACL is empty")
	rules := filepath.Join(t.TempDir(), "permissions.yaml")
	require.NoError(t, os.WriteFile(rules,
		[]byte("rules:\n- {principal: operator, path: /, permissions: admin}\n- {principal: ci, path: /ci, permissions: acquire}\n"), 0o600))
	run(0, "acl load "+rules)
	assert.Contains(t, run(0, "passwords issue typo -o json"), "typo has no permissions yet")
	assert.Contains(t, run(64, "passwords issue node/n1"), "only use certificates")

	text := run(0, "passwords issue ci --expires 2200-01-31 --from 10.0.0.0/8,::1 --note builds")
	id, whole := password.ParseID(text)
	require.True(t, whole, text)
	assert.Regexp(t, id+` +ci +valid +\S+ +2200-01-31T00:00:00Z +10.0.0.0/8,::1/128 +builds\n\S+ +early`, run(0, "passwords"))
	assert.Regexp(t, `2200-01-31T00:00:00Z +anywhere`, run(0, "passwords limit "+id+" --from anywhere"))
	assert.Contains(t, run(0, "__complete passwords revoke "+id[:2]), id+"\tci builds")
	run(0, "backup save "+rules+".backup")
	assert.Contains(t, harness.MustRunLockstepd(t, "backup", "inspect", rules+".backup"), "3 passwords")

	require.NoError(t, os.WriteFile(rules+".password", []byte(text), 0o600))
	upgrade := func() string { // as in the Helm chart
		run(0, "acl load --yes "+rules)
		return run(0, "passwords issue ci --file "+rules+".password")
	}
	assert.Contains(t, upgrade(), "2200-01-31T00:00:00Z")
	assert.Contains(t, run(64, "acl revoke ci --yes --before 2200-01-01T00:00:00Z"), "in the future")
	assert.Contains(t, run(0, "acl revoke ci"), "also revokes password "+id)
	assert.Contains(t, upgrade(), "permanently revoked")
	assert.JSONEq(t, `{"passwords": []}`, run(0, "passwords list ci -o json"))
	run(0, "passwords issue ci")
	assert.Contains(t, run(0, "passwords revoke "+text), "revoked: password "+id)
	assert.Contains(t, run(1, "passwords revoke 0123456789ab"), "no known credential matches")

	var history string
	harness.Eventually(t, "the audit log has the revocation", func() bool {
		history = run(0, "history --action permissions-set -o json")
		return strings.Contains(history, `"+ revocation of ci; password `+id+` of ci revoked"`)
	})
	assert.Contains(t, history, `"password `+id+` of ci issued: expires 2200-01-31T00:00:00Z, from 10.0.0.0/8 ::1/128"`)
	assert.Contains(t, history, `"password `+id+` of ci limited: expires 2200-01-31T00:00:00Z, from anywhere"`)
}

func TestCurlAuthenticatesWithPassword(t *testing.T) {
	t.Parallel()
	curl := testenv.FindBinaryOrSkip(t, "curl")
	c := harness.StartCluster(t, harness.Options{})
	run, follower := newCLIRunner(t, c), c.Followers(c.WaitLeader(t))[0]
	send := func(method string, args ...string) *harness.Process {
		return harness.StartProcess(t, harness.Command{Path: curl, Args: append(args, "-isSN", "--noproxy", "*",
			"--cacert", filepath.Join(c.DataDir, "pki", pki.CAFile), "https://"+follower.Address+"/lockstep.v1."+method)})
	}
	expectResponse := func(p *harness.Process, want string) {
		t.Helper()
		require.Zero(t, p.Wait(t), p.Output())
		assert.Regexp(t, "(?s)^HTTP/2 "+want, p.Output())
	}
	acquire := func(path string, credentials ...string) *harness.Process {
		return send("LeaseService/Acquire", append(credentials, "-d", `{"path": "`+path+`", "ttlMs": 600000, "waitMs": 600000}`)...)
	}
	run(0, "acl allow operator / admin")
	run(0, "acl allow ci /ci admin")
	run(0, "acl quota ci --locks 2")
	text := run(0, "passwords issue ci --from 127.0.0.0/8")
	foreign, _ := password.New()

	expectResponse(acquire("/ci/1", "--user", "ci:"+text), `200.*"token"`)
	expectResponse(acquire("/other", "--user", "ci:"+text), "403.*forbidden")
	expectResponse(acquire("/ci/2", "--oauth2-bearer", text), `200.*"token"`)
	expectResponse(acquire("/ci/3", "--oauth2-bearer", text), "429.*quota")
	expectResponse(acquire("/ci/3"), "401.*no credentials")
	expectResponse(acquire("/ci/3", "--user", "operator:"+text), "401.*is wrong")
	expectResponse(acquire("/ci/3", "--oauth2-bearer", foreign), "401.*is wrong")
	expectResponse(acquire("/ci/3", "--oauth2-bearer", run(0, "passwords issue ci --expires 1ns")), "401.*expired at")
	expectResponse(acquire("/ci/3", "--oauth2-bearer", run(0, "passwords issue ci --from 10.0.0.0/8")), "401.*is not allowed from 127")

	run(0, "acl quota ci --locks 3")
	const start = `{"watches": [{"prefix": "/ci", "withListing": true}]}`
	envelope := filepath.Join(t.TempDir(), "watch")
	require.NoError(t, os.WriteFile(envelope, append([]byte{0, 0, 0, 0, byte(len(start))}, start...), 0o600))
	watching := send("LockService/Watch", "--user", "ci:"+text, "-H", "Content-Type: application/connect+json", "--data-binary", "@"+envelope)
	watching.WaitLineWithPrefix(t, "HTTP/2 200")
	waiting := acquire("/ci/1", "--user", "ci:"+text)
	harness.Eventually(t, "the lease waits", func() bool { return strings.Contains(run(0, "waiters"), "/ci/1") })
	run(0, "passwords revoke "+text)
	expectResponse(watching, `200.*/ci/1.*"error".*is revoked`)
	expectResponse(waiting, "401.*is revoked")
	expectResponse(acquire("/ci/3", "--user", "ci:"+text), "401.*is wrong")
}
