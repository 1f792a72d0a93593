//go:build unix

package e2e

import (
	"archive/zip"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/e2e/harness"
)

func unzip(t *testing.T, file string) map[string]string {
	t.Helper()
	archive, err := zip.OpenReader(file)
	require.NoError(t, err)
	defer archive.Close()
	files := map[string]string{}
	for _, f := range archive.File {
		contents, err := fs.ReadFile(archive, f.Name)
		require.NoError(t, err)
		files[f.Name] = string(contents)
	}
	return files
}

// secretEncodings returns a secret and its hash prefix, both raw and in common encodings.
func secretEncodings(secret string) (all []string) {
	hash := sha256.Sum256([]byte(secret))
	for _, raw := range [][]byte{[]byte(secret), hash[:9]} {
		all = append(all, string(raw), hex.EncodeToString(raw), base64.StdEncoding.EncodeToString(raw[:len(raw)/3*3]))
	}
	return all
}

func TestDiagnosticReportHasNoSecrets(t *testing.T) {
	t.Parallel()
	var secrets []string
	secret := func(name string) string {
		secrets = append(secrets, "the-secret-of-"+name)
		return secrets[len(secrets)-1]
	}
	dir, header := t.TempDir(), secret("the-collector")
	require.NoError(t, os.WriteFile(filepath.Join(dir, "token"), []byte(secret("the-admin-port")), 0o600))
	c := harness.StartCluster(t, harness.Options{
		EnableRedis: true, ServeArgs: []string{"--log-level", "debug", "--operators", "operator", "--admin-token", filepath.Join(dir, "token")},
		BeforeStart: func(c *harness.Cluster) {
			for _, n := range c.Nodes {
				n.CommandPrefix = []string{"/usr/bin/env", "OTEL_EXPORTER_OTLP_HEADERS=api-key=" + header}
			}
		},
	})
	run, node := newCLIRunner(t, c), c.WaitLeader(t)
	password := regexp.MustCompile(`lockstep_\w+`).FindString(run(0, "passwords issue ci --expires 3d"))
	key, err := os.ReadFile(filepath.Join(c.FileLayout().NodeDir(node.Name), "node-key.pem"))
	require.NoError(t, err)
	secrets = append(secrets, password, password[len(password)-32:], strings.Split(string(key), "\n")[2])

	web, redis := newHTTPCaller(t, c, node), dialRedis(t, node.RedisAddress, nil)
	web.mustPost("LeaseService/Acquire", `{"path":"/deploy","ttlMs":600000,"secret":"`+secret("a-lease")+`","value":"`+secret("a-holder")+
		`","link":"https://ci.example.com/7?key=`+secret("a-link")+`","label":"`+password+" "+header+`"}`)
	require.Regexp(t, "^200", web.send("LOCK", "/terraform/prod?token="+secret("a-query"), `{"ID":"`+secret("terraform")+`"}`))
	web.acquireInSession(secret("a-session"), "/deploy")
	run(0, "set /config "+secret("a-value"))
	require.Equal(t, "+OK", redis("AUTH "+password))
	require.Equal(t, "+OK", redis("SET job "+secret("a-key")))
	for _, rejected := range []string{password, "AUTH " + secret("another-server"), "SET job v " + secret("an-argument")} {
		require.Regexp(t, "^-", redis(rejected))
	}

	check := func(file string) map[string]string {
		files := unzip(t, file)
		for name, want := range map[string]string{
			"locks.jsonl": "/config.*/deploy.*/redis/0/job.*/terraform/prod", "events-routine.jsonl": "QUEUED.*GRANTED", "blocked.json": "/deploy",
			"log.txt": "rejected a Redis command", "goroutines.txt": "raft", "configuration.txt": "log.level: +(?i:debug)",
			"metrics.txt": `failed_logins_total\{protocol="redis"\} 1\n.*password_expiry`,
		} {
			assert.Regexp(t, "(?s)"+want, files[node.Name+"/"+name], name)
		}
		for name, contents := range files {
			for _, secret := range secrets {
				for _, spelling := range secretEncodings(secret) {
					assert.False(t, strings.Contains(contents, spelling), "%s has %s as %q", name, secret, spelling)
				}
			}
		}
		return files
	}
	healthy, outage := filepath.Join(dir, "healthy.zip"), filepath.Join(dir, "outage.zip")
	assert.Contains(t, run(0, "report "+healthy), "Saved "+healthy)
	assert.NotContains(t, check(healthy), "missing.txt")
	assert.Contains(t, run(64, "report "+healthy), "exists")
	guest := filepath.Join(dir, "guest")
	mustRunIn(t, dir, harness.BinaryPath(t, "lockstepd"), "certs", "client", "guest", "--ca-dir",
		filepath.Join(c.DataDir, "pki"), "--dir", guest)
	asGuest := " --ca " + guest + "/ca.pem --cert " + guest + "/client.pem --key " + guest + "/client-key.pem"
	assert.Contains(t, run(77, "report "+outage+asGuest), "not an operator")

	for _, n := range c.Followers(node) {
		n.Kill(t)
	}
	harness.Eventually(t, "the loss of the quorum", func() bool { return c.Leader() == nil })
	assert.Contains(t, run(0, "report -o json "+outage), `"problem"`)
	assert.Contains(t, check(outage), "missing.txt")
}
