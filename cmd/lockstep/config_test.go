package main

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/cmd/internal/render"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/internal/clientconfig"
	"lockstep/transport/certs"
	"lockstep/transport/certs/pki"
)

// setUpClientEnv sets up a home directory and environment with no cluster configured. It returns the
// flags for a certificate with the given lifetime.
func setUpClientEnv(t *testing.T, lifetime time.Duration) (flags string) {
	t.Helper()
	for _, name := range []string{
		clientconfig.EnvEndpoints, clientconfig.EnvCA, clientconfig.EnvCert, clientconfig.EnvKey,
		clientconfig.EnvDataDir, clientconfig.EnvCluster,
	} {
		t.Setenv(name, "")
	}
	home := t.TempDir()
	// Ignore any system-wide configuration file.
	t.Setenv(clientconfig.EnvConfig, filepath.Join(home, "client.yaml"))
	t.Chdir(home)
	require.NoError(t, pki.InitCA("pki", "orders", certs.Validity{IssuedAt: time.Now(), Lifetime: time.Hour}))
	ca, err := pki.ReadCA("pki")
	require.NoError(t, err)
	require.NoError(t,
		pki.IssueClient(ca, "certs", "backup", certs.Validity{IssuedAt: time.Now().Add(-time.Minute), Lifetime: time.Minute + lifetime}))
	return " --ca certs/ca.pem --cert certs/client.pem --key certs/client-key.pem"
}

// runLockstep runs a command line, checks its exit code, and returns its output.
func runLockstep(t *testing.T, code int, args string) (out, errs string) {
	t.Helper()
	var stdout, stderr bytes.Buffer
	require.Equal(t, code, runForExitCode(strings.Fields(args), &stdout, &stderr), stderr.String())
	return stdout.String(), stderr.String()
}

func TestConfigAddUseAndShow(t *testing.T) {
	flags := setUpClientEnv(t, time.Hour)
	_, errs := runLockstep(t, cli.ExitUsage, "config")
	assert.Contains(t, errs, "client.yaml: no such file")

	runLockstep(t, cli.ExitOK, "config add orders --endpoints 10.0.0.1:7411,10.0.0.2:7411"+flags)
	out, _ := runLockstep(t, cli.ExitOK, "config")
	assert.Regexp(t, `cluster +orders +\S+client.yaml:2\n`, out)
	assert.Regexp(t, `endpoints +10.0.0.1:7411,10.0.0.2:7411 +\S+client.yaml:3\n`, out)
	_, after, found := strings.Cut(out, "The certificate belongs to backup and is valid until ")
	require.True(t, found, out)
	text, _, _ := strings.Cut(after, ".\n")
	until, err := time.Parse(time.RFC3339, text)
	require.NoError(t, err)
	assert.WithinDuration(t, time.Now().Add(time.Hour), until, 10*time.Minute)

	_, errs = runLockstep(t, cli.ExitUsage, "config add orders --endpoints 10.0.0.9:7411"+flags)
	assert.Contains(t, errs, "client.yaml:2; use --replace to overwrite it")
	runLockstep(t, cli.ExitOK, "config add orders --replace --endpoints 10.0.0.9:7411"+flags)

	out, _ = runLockstep(t, cli.ExitOK, "config add billing --endpoints 10.1.0.1:7411"+flags)
	assert.Contains(t, out, "The default is still orders")
	out, _ = runLockstep(t, cli.ExitOK, "config --endpoints a:1 -o json")
	var shown render.ClientConfig
	require.NoError(t, json.Unmarshal([]byte(out), &shown))
	assert.Equal(t, render.EndpointsSetting{Value: []string{"a:1"}, Source: "--endpoints"}, shown.EffectiveSettings.Endpoints)
	assert.Equal(t, "orders", shown.EffectiveSettings.Cluster.Value)
	assert.Len(t, shown.Clusters, 2)
	key, err := os.ReadFile("certs/client-key.pem")
	require.NoError(t, err)
	assert.NotContains(t, out, strings.Split(string(key), "\n")[1])

	_, errs = runLockstep(t, cli.ExitUsage, "config use biling")
	assert.Contains(t, errs, `did you mean "billing"?`)
	runLockstep(t, cli.ExitOK, "config use billing")
	out, _ = runLockstep(t, cli.ExitOK, "config")
	assert.Regexp(t, `cluster +billing `, out)
	out, _ = runLockstep(t, cli.ExitOK, "__complete locks --cluster b")
	assert.True(t, strings.HasPrefix(out, "billing\n"), out)
}

// `lockstep config` must report the same error and exit code that other commands would.
func TestInvalidConfig(t *testing.T) {
	for _, c := range []struct {
		name, file string
		valid      time.Duration
		code       int
		want       string
	}{
		{"typo", "clusters:\n  a:\n    endpoint: [b:1]\n", time.Hour, cli.ExitUsage, `did you mean "endpoints"?`},
		{
			"missing certificates", "clusters:\n  a: {endpoints: ['b:1'], ca: x, cert: x, key: x}\n",
			time.Hour, cli.ExitUsage, "cannot read the CA (from ",
		},
		{
			"expired", "clusters:\n  a: {endpoints: ['b:1'], ca: certs/ca.pem, cert: certs/client.pem, key: certs/client-key.pem}\n",
			-time.Second, cli.ExitNotPermitted, "expired or not valid yet",
		},
		{
			"key of another", "clusters:\n  a: {endpoints: ['b:1'], ca: certs/ca.pem, cert: certs/client.pem, key: pki/ca-key.pem}\n",
			time.Hour, cli.ExitUsage, "certs/client.pem",
		},
		{
			"another CA", "clusters:\n  a: {endpoints: ['b:1'], ca: other/ca.pem, cert: certs/client.pem, key: certs/client-key.pem}\n",
			time.Hour, cli.ExitNotPermitted, "unknown certificate authority",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			setUpClientEnv(t, c.valid)
			require.NoError(t, pki.InitCA("other", "orders", certs.Validity{IssuedAt: time.Now(), Lifetime: time.Hour}))
			require.NoError(t, os.WriteFile("client.yaml", []byte(c.file), 0o600))
			_, errs := runLockstep(t, c.code, "config")
			assert.Contains(t, errs, c.want)
			out, _ := runLockstep(t, c.code, "config -o json")
			var shown render.ClientConfig
			require.NoError(t, json.Unmarshal([]byte(out), &shown))
			assert.NotEmpty(t, shown.ErrorMessage)
		})
	}
}

func TestIncompleteClusterFlags(t *testing.T) {
	flags := setUpClientEnv(t, time.Hour)
	for _, c := range []struct{ name, args, want string }{
		{"no name", "config add", "CLUSTER is missing"},
		{"no name of a cluster", "config add Orders", `"Orders" is not a cluster name`},
		{"no endpoints", "config add orders" + flags, "no endpoints configured"},
		{"no port", "config add orders --endpoints a" + flags, "use host:port"},
		{"no certificates", "config add orders --endpoints a:1", "no certificates configured"},
		{"no such certificate", "config add orders --endpoints a:1 --ca x --cert x --key x", "open x: no such file"},
		{"no such cluster", "config use orders", "there is no cluster"},
	} {
		t.Run(c.name, func(t *testing.T) {
			_, errs := runLockstep(t, cli.ExitUsage, c.args)
			assert.Contains(t, errs, c.want)
		})
	}
	_, err := os.Stat("client.yaml")
	require.ErrorIs(t, err, os.ErrNotExist, "nothing was written")
}

func TestErrorsIdentifyCluster(t *testing.T) {
	flags := setUpClientEnv(t, time.Hour)
	runLockstep(t, cli.ExitOK, "config add orders --endpoints 127.0.0.1:9"+flags)
	_, errs := runLockstep(t, cli.ExitUnavailable, "locks --timeout 100ms")
	assert.Regexp(t, `endpoints and certificate of cluster orders from \S+client.yaml:2`, errs)
	_, errs = runLockstep(t, cli.ExitUsage, "locks --cluster order")
	assert.Contains(t, errs, `did you mean "orders"?`)
	assert.NotContains(t, errs, client.ErrUnavailable.Error())
}

func TestDefaultDataDirIgnoredWhenClusterIsConfigured(t *testing.T) {
	flags := setUpClientEnv(t, time.Hour)
	runLockstep(t, cli.ExitOK, "config add orders --endpoints 127.0.0.1:9"+flags)
	require.NoError(t, os.MkdirAll("data/client", 0o700))
	require.NoError(t, os.WriteFile("data/client/endpoints", []byte("127.0.0.1:9\n"), 0o600))
	assert.Equal(t, "data", (&cli.Connector{ConfigOptions: clientconfig.Options{DataDir: "data"}}).ResolveConfig().DataDir)
	assert.Empty(t, new(cli.Connector).ResolveConfig().DataDir, "the configuration file names another cluster")
	t.Setenv(clientconfig.EnvConfig, os.DevNull)
	assert.Equal(t, "data", new(cli.Connector).ResolveConfig().DataDir)
}
