package clientconfig

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// Endpoints and certificates are named after their source.
const (
	systemConfigYAML = "default: orders\nclusters:\n" +
		"  orders: {endpoints: ['orders:1'], ca: /orders/ca, cert: /orders/cert, key: /orders/key}\n" +
		"  billing: {endpoints: ['billing:1'], ca: /billing/ca, cert: /billing/cert, key: /billing/key}\n"
	userConfigYAML = "clusters:\n  mine: {endpoints: ['mine:1'], ca: /mine/ca, cert: /mine/cert, key: /mine/key}\n"
)

// setUpEmptyEnv sets up an empty working directory, home directory and environment. It returns the path of
// the system configuration file.
func setUpEmptyEnv(t *testing.T) (system string) {
	t.Helper()
	for _, name := range []string{EnvEndpoints, EnvCA, EnvCert, EnvKey, EnvDataDir, EnvCluster, EnvConfig, EnvTransport, "XDG_CONFIG_HOME"} {
		t.Setenv(name, "")
	}
	t.Setenv("HOME", t.TempDir())
	t.Chdir(t.TempDir())
	return filepath.Join(t.TempDir(), "client.yaml")
}

func writeFile(t *testing.T, file, content string) {
	t.Helper()
	require.NoError(t, os.MkdirAll(filepath.Dir(file), 0o700))
	require.NoError(t, os.WriteFile(file, []byte(content), 0o600))
}

func createDevDataDir(t *testing.T, dir string) {
	t.Helper()
	writeFile(t, filepath.Join(dir, "client", "endpoints"), dir+":1\n")
	writeFile(t, filepath.Join(dir, "client", "ca.pem"), "")
}

func TestConfigSourcePrecedence(t *testing.T) {
	for _, c := range []struct {
		name string
		// sources are "system" and "user" for the configuration files, or names of data directories.
		sources   []string
		variables map[string]string
		request   Options
		// endpoints, certificate and cluster are the expected results.
		endpoints, certificate, cluster string
	}{
		{
			name: "data directory in the working directory", sources: []string{"data"},
			endpoints: "data:1", certificate: "data/client/client.pem",
		},
		{
			name: "file before the data directory in the working directory", sources: []string{"data", "system"},
			endpoints: "orders:1", certificate: "/orders/cert", cluster: "orders",
		},
		{
			name: "user's file alone", sources: []string{"user"},
			endpoints: "mine:1", certificate: "/mine/cert", cluster: "mine",
		},
		{
			name: "default of the system's file", sources: []string{"system", "user"},
			endpoints: "orders:1", certificate: "/orders/cert", cluster: "orders",
		},
		{
			name: "cluster by variable", sources: []string{"system", "user"}, variables: map[string]string{EnvCluster: "mine"},
			endpoints: "mine:1", certificate: "/mine/cert", cluster: "mine",
		},
		{
			name: "cluster by flag before variable", sources: []string{"system", "user"}, variables: map[string]string{EnvCluster: "mine"},
			request: Options{Cluster: "billing"}, endpoints: "billing:1", certificate: "/billing/cert", cluster: "billing",
		},
		{
			name: "cluster by flag before all variables", sources: []string{"system", "here"},
			variables: map[string]string{EnvEndpoints: "variable:1", EnvDataDir: "here"},
			request:   Options{Cluster: "billing"}, endpoints: "billing:1", certificate: "/billing/cert", cluster: "billing",
		},
		{
			name: "all variables before the file", sources: []string{"system"},
			variables: map[string]string{EnvEndpoints: "variable:1", EnvCA: "ca", EnvCert: "cert", EnvKey: "key"},
			endpoints: "variable:1", certificate: "cert",
		},
		{
			name: "endpoints by variable, the rest from the file", sources: []string{"system", "data"},
			variables: map[string]string{EnvEndpoints: "variable:1"},
			endpoints: "variable:1", certificate: "/orders/cert", cluster: "orders",
		},
		{
			name: "endpoints by flag, the rest from the file", sources: []string{"system"},
			request: Options{Endpoints: []string{"flag:1"}}, endpoints: "flag:1", certificate: "/orders/cert", cluster: "orders",
		},
		{
			name: "certificates by flag, the rest from the file", sources: []string{"system"},
			request: Options{CA: "a", Cert: "b", Key: "c"}, endpoints: "orders:1", certificate: "b", cluster: "orders",
		},
		{
			name:    "data directory by variable before the file",
			sources: []string{"system", "here"}, variables: map[string]string{EnvDataDir: "here"},
			endpoints: "here:1", certificate: "here/client/client.pem",
		},
		{
			name: "data directory by variable, with the name of a cluster", sources: []string{"system", "here"},
			variables: map[string]string{EnvDataDir: "here", EnvCluster: "dev"},
			endpoints: "here:1", certificate: "here/client/client.pem", cluster: "dev",
		},
		{
			name: "data directory by flag before all variables", sources: []string{"system", "here", "there"},
			variables: map[string]string{
				EnvEndpoints: "variable:1", EnvCA: "ca", EnvCert: "cert", EnvKey: "key", EnvDataDir: "there", EnvCluster: "billing",
			},
			request: Options{DataDir: "here"}, endpoints: "here:1", certificate: "here/client/client.pem",
		},
		{
			name: "cluster by flag that no file has", sources: []string{"system", "here"}, variables: map[string]string{EnvDataDir: "here"},
			request: Options{Cluster: "dev"}, endpoints: "here:1", certificate: "here/client/client.pem", cluster: "dev",
		},
		{
			name: "file by flag before all variables", sources: []string{"here", "named"},
			variables: map[string]string{
				EnvEndpoints: "variable:1", EnvCA: "ca", EnvCert: "cert", EnvKey: "key", EnvDataDir: "here", EnvCluster: "billing",
			},
			request: Options{ConfigFile: "named.yaml"}, endpoints: "billing:1", certificate: "/billing/cert", cluster: "billing",
		},
		{
			name: "no files at all", sources: []string{"system", "user", "data"}, variables: map[string]string{EnvConfig: os.DevNull},
			endpoints: "data:1", certificate: "data/client/client.pem",
		},
		{
			name: "certificates as bytes", sources: []string{"system"}, request: Options{HasCertificates: true},
			endpoints: "orders:1", cluster: "orders",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			system := setUpEmptyEnv(t)
			for _, source := range c.sources {
				switch source {
				case "system":
					writeFile(t, system, systemConfigYAML)
				case "named":
					writeFile(t, "named.yaml", systemConfigYAML)
				case "user":
					writeFile(t, filepath.Join(os.Getenv("HOME"), ".config/lockstep/client.yaml"), userConfigYAML)
				default:
					createDevDataDir(t, source)
				}
			}
			for name, value := range c.variables {
				t.Setenv(name, value)
			}
			found, err := resolve(c.request, system)
			require.NoError(t, err)
			assert.Equal(t, []string{c.endpoints}, found.Endpoints)
			assert.Equal(t, c.certificate, found.Cert.Value)
			assert.Equal(t, c.cluster, found.Cluster.Value)
			dir := strings.TrimSuffix(c.endpoints, ":1")
			if !slices.Contains(c.sources, dir) {
				dir = ""
			}
			assert.Equal(t, dir, found.DataDir)
		})
	}
}

func TestMissingConfigErrors(t *testing.T) {
	for _, c := range []struct {
		name, file string
		variables  map[string]string
		request    Options
		want       string
	}{
		{name: "nothing", want: "no cluster is configured: list its nodes in /etc/lockstep/client.yaml or "},
		{name: "no certificates", request: Options{Endpoints: []string{"a:1"}}, want: "no certificates: specify them"},
		{name: "only a certificate", variables: map[string]string{EnvCert: "x"}, want: "all three files, or none: LOCKSTEP_CA is not set"},
		{name: "a password and a CA", variables: map[string]string{EnvCA: "x", envPassword: "y"}, want: "do not accept a password"},
		{
			name: "only a password", variables: map[string]string{EnvEndpoints: "a:1", envPassword: "y"}, want: "do not accept a password",
		},
		{name: "only a certificate, by flag", request: Options{
			Cert: "x",
		}, file: systemConfigYAML, want: "--ca is missing, and LOCKSTEP_CA is not set"},
		{
			name: "unknown cluster", file: systemConfigYAML, request: Options{Cluster: "order"},
			want: `there is no cluster "order"; the clusters are: billing, orders`,
		},
		{
			name: "no data there", file: systemConfigYAML, variables: map[string]string{EnvDataDir: "nowhere"},
			want: "start one with `lockstepd dev --data nowhere`",
		},
		{
			name: "no such file, by flag", request: Options{ConfigFile: "nowhere"},
			variables: map[string]string{EnvDataDir: "here"}, want: "cannot read the configuration file: open nowhere",
		},
		{
			name: "no port", request: Options{Endpoints: []string{"a:1", "b"}, HasCertificates: true},
			want: `"b" is not an address: use host:port, such as 10.0.0.1:7411`,
		},
		{
			name: "port out of range", variables: map[string]string{EnvEndpoints: "a:65536"},
			request: Options{HasCertificates: true}, want: `LOCKSTEP_ENDPOINTS: "a:65536" is not an address`,
		},
		{name: "no such file", variables: map[string]string{EnvConfig: "nowhere"}, want: "cannot read the configuration file: open nowhere"},
	} {
		t.Run(c.name, func(t *testing.T) {
			system := setUpEmptyEnv(t)
			if c.file != "" {
				writeFile(t, system, c.file)
			}
			for name, value := range c.variables {
				t.Setenv(name, value)
			}
			_, err := resolve(c.request, system)
			require.ErrorContains(t, err, c.want)
		})
	}
}

func TestDescribeSources(t *testing.T) {
	system := setUpEmptyEnv(t)
	writeFile(t, system, systemConfigYAML)
	for _, c := range []struct {
		name    string
		request Options
		want    string
	}{
		{"one place", Options{}, "endpoints and certificate of cluster orders from " + system + ":3"},
		{"endpoints by flag", Options{Endpoints: []string{"a:1"}}, "certificate of cluster orders from " + system + ":3"},
		{"certificates by flag", Options{CA: "a", Cert: "b", Key: "c"}, "endpoints of cluster orders from " + system + ":3"},
		{"all by flags", Options{Endpoints: []string{"a:1"}, CA: "a", Cert: "b", Key: "c"}, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			found, err := resolve(c.request, system)
			require.NoError(t, err)
			assert.Equal(t, c.want, found.DescribeSources())
		})
	}
}

func TestTransportPrecedence(t *testing.T) {
	system := setUpEmptyEnv(t)
	const file = "clusters:\n  a:\n    endpoints: [a:1]\n    ca: x\n    cert: x\n    key: x\n    transport: "
	chosen := func(r Options) string {
		found, err := resolve(r, system)
		if err != nil {
			return err.Error()
		}
		return found.Transport.Value
	}
	writeFile(t, system, file+"udp")
	require.Contains(t, chosen(Options{}), `clusters.a.transport: unknown transport "udp"`)
	writeFile(t, system, file+"quic")
	require.Equal(t, "quic", chosen(Options{}))
	t.Setenv(EnvTransport, "tcp")
	require.Equal(t, "tcp", chosen(Options{}))
	t.Setenv(EnvTransport, "udp")
	require.Contains(t, chosen(Options{}), `LOCKSTEP_TRANSPORT: unknown transport "udp"`)
	require.Equal(t, "auto", chosen(Options{Transport: "auto"}))
}

func TestErrorsDoNotLeakSecrets(t *testing.T) {
	secret := strings.Repeat("s3cr3t/+", 8)
	text := "-----BEGIN PRIVATE KEY-----\n" + secret + "\n-----END PRIVATE KEY-----\n"
	system := setUpEmptyEnv(t)
	for _, r := range []Options{
		{Key: text},
		{CA: "ca", Cert: "cert", Key: secret},
		{CA: "ca", Cert: "cert", Key: "key", Endpoints: []string{"https://a:" + secret + "@b"}},
	} {
		r.Endpoints = append(r.Endpoints, "a:1")
		_, err := resolve(r, system)
		require.Error(t, err)
		require.NotContains(t, err.Error(), secret)
	}
	found, err := resolve(Options{Endpoints: []string{"a:1"}, CA: text, Cert: text, Key: strings.ReplaceAll(text, "\n", `\n`)}, system)
	require.NoError(t, err)
	require.Equal(t, InlinePEMPlaceholder, found.Key.Value)
	pem, err := found.ReadCredentials()
	require.NoError(t, err)
	require.Equal(t, text, string(pem.Key))
}
