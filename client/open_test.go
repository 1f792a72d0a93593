package client_test

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/internal/clientapi"
	"lockstep/internal/clientconfig"
	"lockstep/nodes"
	"lockstep/nodes/group/raftwire"
	"lockstep/nodes/group/raftwire/memstore"
	"lockstep/transport/authn"
	"lockstep/transport/certs"
	"lockstep/transport/clocks/system"
	"lockstep/transport/quic"
)

// startDevNode starts a single-node cluster over QUIC on loopback and writes a data directory like
// `lockstepd dev`.
func startDevNode(t *testing.T) (dataDir string) {
	t.Helper()
	dataDir, _ = startDevNodeWithCA(t)
	return dataDir
}

func startDevNodeWithCA(t *testing.T) (dataDir string, ca *certs.CA) {
	t.Helper()
	packets, err := net.ListenPacket("udp", "127.0.0.1:0")
	require.NoError(t, err)
	address := packets.LocalAddr().String()

	validity := certs.Validity{IssuedAt: clockwork.NewRealClock().Now(), Lifetime: time.Hour}
	ca, err = certs.NewCA("test", validity)
	require.NoError(t, err)
	root, err := ca.KeyPair()
	require.NoError(t, err)
	own, err := ca.IssueNode("n1", []string{"127.0.0.1"}, validity)
	require.NoError(t, err)
	operator, err := ca.IssueClient("operator", validity)
	require.NoError(t, err)
	credentials, err := certs.Load(root.Cert, own, system.Clocks().Wall)
	require.NoError(t, err)

	network, err := quic.New(quic.DefaultConfig(), quic.Deps{
		ListenPacket: func(string) (net.PacketConn, error) { return packets, nil }, Auth: authn.NewStatic(credentials),
	})
	require.NoError(t, err)
	cfg := nodes.DefaultConfig()
	cfg.Node, cfg.Cluster, cfg.Epoch, cfg.Version = "n1", "test", 1, "test"
	cfg.ListenAddress, cfg.Address, cfg.InitialMembers = address, address, map[string]string{"n1": address}
	store := memstore.New()
	n, err := nodes.New(cfg, nodes.Deps{
		Network: network, Stores: raftwire.Stores{Log: store, Stable: store, Snapshots: store},
		Clocks: system.Clocks(), Rand: rand.New(rand.NewPCG(1, 2)), Logger: slog.New(slog.DiscardHandler),
		Halt: func(reason error) { panic(reason) },
	})
	require.NoError(t, err)
	ctx, stop := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- n.Run(ctx) }()
	t.Cleanup(func() {
		stop()
		assert.NoError(t, <-done)
		assert.NoError(t, network.Close())
	})
	require.Eventually(t, func() bool { return n.InitCluster(ctx) == nil }, time.Minute, 10*time.Millisecond)
	// Wait for a leader, because bootstrapping can take almost as long as the request timeout.
	require.Eventually(t, func() bool { _, leading := n.RaftStatus(); return leading }, time.Minute, 10*time.Millisecond)

	dataDir = t.TempDir()
	require.NoError(t, os.Mkdir(filepath.Join(dataDir, "client"), 0o700))
	for name, content := range map[string][]byte{
		"endpoints": []byte(address + "\n"), "ca.pem": root.Cert, "client.pem": operator.Cert, "client-key.pem": operator.Key,
	} {
		require.NoError(t, os.WriteFile(filepath.Join(dataDir, "client", name), content, 0o600))
	}
	return dataDir, ca
}

// isolateClientConfig keeps a test from finding the developer's own cluster.
func isolateClientConfig(t *testing.T) {
	t.Helper()
	for _, name := range []string{
		clientconfig.EnvEndpoints, clientconfig.EnvCA, clientconfig.EnvCert, clientconfig.EnvKey,
		clientconfig.EnvDataDir, clientconfig.EnvCluster,
	} {
		t.Setenv(name, "")
	}
	t.Setenv(clientconfig.EnvConfig, os.DevNull)
	t.Chdir(t.TempDir())
}

func TestOpenFindsItsCluster(t *testing.T) {
	isolateClientConfig(t)
	dir := startDevNode(t)
	read := func(name string) []byte {
		b, err := os.ReadFile(filepath.Join(dir, "client", name))
		require.NoError(t, err)
		return b
	}
	endpoint := string(read("endpoints"))
	file := func(name string) string { return filepath.Join(dir, "client", name) }
	for name, open := range map[string]func(t *testing.T) (*client.Client, error){
		"data directory by option": func(t *testing.T) (*client.Client, error) {
			return client.Open(t.Context(), client.WithDataDir(dir))
		},
		"data directory by environment": func(t *testing.T) (*client.Client, error) {
			t.Setenv(clientconfig.EnvDataDir, dir)
			return client.Open(t.Context())
		},
		"nil for no options": func(t *testing.T) (*client.Client, error) {
			t.Setenv(clientconfig.EnvDataDir, dir)
			return client.Open(t.Context(), nil)
		},
		"data directory by default": func(t *testing.T) (*client.Client, error) {
			home := t.TempDir()
			t.Chdir(home)
			require.NoError(t, os.Symlink(dir, "data"))
			return client.Open(t.Context())
		},
		"everything by environment": func(t *testing.T) (*client.Client, error) {
			t.Setenv(clientconfig.EnvEndpoints, " , "+endpoint)
			t.Setenv(clientconfig.EnvCA, file("ca.pem"))
			t.Setenv(clientconfig.EnvCert, file("client.pem"))
			t.Setenv(clientconfig.EnvKey, file("client-key.pem"))
			return client.Open(t.Context())
		},
		"configuration file": func(t *testing.T) (*client.Client, error) {
			config := filepath.Join(dir, "client", "client.yaml")
			require.NoError(t, os.WriteFile(config, []byte("clusters:\n  test:\n    endpoints: ['"+strings.TrimSpace(endpoint)+"']\n"+
				"    ca: ca.pem\n    cert: client.pem\n    key: client-key.pem\n"), 0o600))
			t.Setenv(clientconfig.EnvConfig, "/no/such/file")
			return client.Open(t.Context(), client.WithConfigFile(config))
		},
		"files by option": func(t *testing.T) (*client.Client, error) {
			return client.Open(t.Context(), client.WithEndpoints(endpoint),
				client.WithTLSFiles(file("ca.pem"), file("client.pem"), file("client-key.pem")))
		},
		"bytes by option": func(t *testing.T) (*client.Client, error) {
			return client.Open(t.Context(), client.WithEndpoints(endpoint),
				client.WithTLS(read("ca.pem"), read("client.pem"), read("client-key.pem")),
				client.WithCluster("test"), client.WithAgent("test"), client.WithConnections(2),
				client.WithRequestTimeout(5*time.Second), client.WithLogger(slog.New(slog.DiscardHandler)))
		},
	} {
		t.Run(name, func(t *testing.T) {
			c, err := open(t)
			require.NoError(t, err)
			defer c.Close()
			session, err := c.NewSession(t.Context(), client.WithTTL(10*time.Second), client.WithLabel(name))
			require.NoError(t, err)
			err = session.Lock("/a").Do(t.Context(), func(ctx context.Context, g *client.Grant) error {
				assert.True(t, g.Held())
				return g.Validate(ctx)
			}, client.WithWait(time.Second))
			require.NoError(t, err)
			require.NoError(t, session.End(t.Context()))
		})
	}
	t.Run("another cluster", func(t *testing.T) {
		_, err := client.Open(t.Context(), client.WithDataDir(dir), client.WithCluster("other"))
		require.ErrorIs(t, err, client.ReasonWrongCluster)
		assert.ErrorContains(t, err, "endpoints and certificate of cluster other from "+filepath.Join(dir, "client"))
	})
}

func TestOpenMissingConfig(t *testing.T) {
	isolateClientConfig(t)
	dir := startDevNode(t)
	for name, c := range map[string]struct {
		opts      []client.Option
		endpoints []string
		prepare   func(t *testing.T)
		wantErr   string
	}{
		"nothing is known": {wantErr: "lockstepd dev"},
		"no certificates":  {endpoints: []string{"localhost:1"}, wantErr: "ca.pem"},
		"only a CA": {
			endpoints: []string{"localhost:1"}, opts: []client.Option{client.WithTLSFiles("ca.pem", "", "")}, wantErr: "all three files",
		},
		"no such files": {
			endpoints: []string{"localhost:1"}, opts: []client.Option{client.WithTLSFiles("no-ca", "no-cert", "no-key")}, wantErr: "no-ca",
		},
		"no certificates at all": {
			endpoints: []string{"localhost:1"}, opts: []client.Option{client.WithTLS([]byte("x"), []byte("y"), []byte("z"))},
			wantErr: "certificates from the given bytes",
		},
		"certificates twice": {
			endpoints: []string{"localhost:1"}, wantErr: "WithTLS and WithTLSFiles",
			opts: []client.Option{client.WithTLSFiles("a", "b", "c"), client.WithTLS([]byte("x"), []byte("y"), []byte("z"))},
		},
		"no connections": {
			endpoints: []string{"localhost:1"}, wantErr: "invalid Connections 0", opts: []client.Option{client.WithConnections(0)},
			prepare: func(t *testing.T) { require.NoError(t, os.CopyFS("data", os.DirFS(dir))) },
		},
		"no such configuration file": {
			opts: []client.Option{client.WithConfigFile("no-config")}, wantErr: "no-config",
		},
		"a list without endpoints": {
			prepare: func(t *testing.T) {
				require.NoError(t, os.MkdirAll("data/client", 0o700))
				require.NoError(t, os.WriteFile("data/client/endpoints", []byte("\n,\n"), 0o600))
			},
			wantErr: "lists no endpoints",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			if c.prepare != nil {
				c.prepare(t)
			}
			_, err := client.Open(t.Context(), append(c.opts, client.WithEndpoints(c.endpoints...))...)
			require.ErrorIs(t, err, client.ErrInvalid)
			assert.ErrorContains(t, err, c.wantErr)
			var details *client.Error
			require.ErrorAs(t, err, &details)
			assert.Equal(t, "open", details.Op)
		})
	}
}

func TestOpenUnreachableCluster(t *testing.T) {
	isolateClientConfig(t)
	dir := startDevNode(t)
	ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
	defer cancel()
	_, err := client.Open(ctx, client.WithEndpoints("127.0.0.1:9"), client.WithDataDir(dir))
	require.ErrorIs(t, err, client.ErrUnavailable)
}

// callbackWriter is an io.Writer that calls a function for each log line.
type callbackWriter func()

func (w callbackWriter) Write(line []byte) (int, error) {
	w()
	return len(line), nil
}

// Clients must find a cluster that was restored at new addresses without being restarted.
func TestOpenReloadsConfig(t *testing.T) {
	isolateClientConfig(t)
	dir := startDevNode(t)
	file := filepath.Join(dir, "client", "endpoints")
	right, err := os.ReadFile(file)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(file, []byte("127.0.0.1:9\n"), 0o600))
	correct := callbackWriter(func() { assert.NoError(t, os.WriteFile(file, right, 0o600)) }) // runs when the client logs a dial failure
	c, err := client.Open(t.Context(), client.WithDataDir(dir), client.WithLogger(slog.New(slog.NewTextHandler(correct, nil))))
	require.NoError(t, err)
	require.NoError(t, c.Close())
}

// This is a smaller version of TestOpenManyClientsConcurrently that also runs under the race detector.
func TestOpenConcurrently(t *testing.T) { openConcurrently(t, 32) }

func openConcurrently(t *testing.T, clients int) {
	t.Helper()
	isolateClientConfig(t)
	dir := startDevNode(t)
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute) // generous, for slow machines
	defer cancel()
	failed := make(chan error, clients)
	for range clients {
		go func() {
			c, err := client.Open(ctx, client.WithDataDir(dir), client.WithRequestTimeout(0))
			if err == nil {
				t.Cleanup(func() { c.Close() })
			}
			failed <- err
		}()
	}
	for range clients {
		require.NoError(t, <-failed)
	}
}

func TestNodeCertificateIsRejected(t *testing.T) {
	validity := certs.Validity{IssuedAt: clockwork.NewRealClock().Now(), Lifetime: time.Hour}
	ca, err := certs.NewCA("test", validity)
	require.NoError(t, err)
	root, err := ca.KeyPair()
	require.NoError(t, err)
	own, err := ca.IssueNode("n1", []string{"127.0.0.1"}, validity)
	require.NoError(t, err)
	_, err = client.Open(t.Context(), client.WithEndpoints("127.0.0.1:9"), client.WithTLS(root.Cert, own.Cert, own.Key))
	require.ErrorIs(t, err, client.ErrInvalid)
	require.ErrorIs(t, err, certs.ErrWrongCertType)
	require.ErrorContains(t, err, "node n1")
}

func TestRenewedCertificatesAreReloaded(t *testing.T) {
	isolateClientConfig(t)
	dir, ca := startDevNodeWithCA(t)
	c, err := client.Open(t.Context(), client.WithDataDir(dir))
	require.NoError(t, err)
	defer c.Close()
	endpoint, err := os.ReadFile(filepath.Join(dir, "client", "endpoints"))
	require.NoError(t, err)
	replace := func(validity certs.Validity, files ...string) {
		pair, err := ca.IssueClient("operator", validity)
		require.NoError(t, err)
		for _, name := range files {
			require.NoError(t,
				os.WriteFile(filepath.Join(dir, "client", name), map[string][]byte{"client.pem": pair.Cert, "client-key.pem": pair.Key}[name], 0o600))
		}
	}
	connect := func() error {
		_, err := admin.New(c).Status(t.Context(), string(endpoint[:len(endpoint)-1])) // on a new connection
		return err
	}
	now := clockwork.NewRealClock().Now()
	require.NoError(t, connect())

	expired := certs.Validity{IssuedAt: now.Add(-2 * time.Hour), Lifetime: time.Hour}
	replace(expired, "client.pem")
	require.NoError(t, connect(), "the key is still the old one, so the old pair stays in use")
	replace(expired, "client.pem", "client-key.pem")
	err = connect()
	require.ErrorIs(t, err, certs.ErrExpired)
	for _, want := range []string{
		filepath.Join(dir, "client", "client.pem"), `"operator"`, `"test authority"`, now.Add(-time.Hour).UTC().Format(time.RFC3339),
	} {
		require.ErrorContains(t, err, want)
	}
	replace(certs.Validity{IssuedAt: now, Lifetime: time.Hour}, "client.pem", "client-key.pem")
	require.NoError(t, connect())
	require.NoError(t, os.Remove(filepath.Join(dir, "client", "client.pem")))
	require.NoError(t, connect())
	require.NoError(t, c.Do(t.Context(), "/a", func(context.Context, *client.Grant) error { return nil }))
}

func TestOpenInBackgroundDoesNotBlock(t *testing.T) {
	isolateClientConfig(t)
	silent, err := net.ListenPacket("udp", "127.0.0.1:0")
	require.NoError(t, err)
	defer silent.Close()
	dir := startDevNode(t)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "client", "endpoints"), []byte(silent.LocalAddr().String()), 0o600))
	c, err := client.Open(t.Context(), client.WithDataDir(dir), client.WithBackgroundConnect())
	require.NoError(t, err)
	c.Close()
}

func TestOpenUsesConfiguredClusters(t *testing.T) {
	isolateClientConfig(t)
	dir := filepath.Join(startDevNode(t), "client")
	endpoint, err := os.ReadFile(filepath.Join(dir, "endpoints"))
	require.NoError(t, err)
	// The address and transport are only available from the cluster's configuration entry.
	dial := func(ca string) (*client.Cluster, error) {
		const own = "    cert: client.pem\n    key: client-key.pem\n"
		file := filepath.Join(dir, "client.yaml")
		text := "clusters:\n  home:\n    endpoints: ['127.0.0.1:1']\n    transport: tcp\n    ca: ca.pem\n" + own +
			"  test:\n    endpoints: ['" + strings.TrimSpace(string(endpoint)) + "']\n    transport: quic\n    ca: " + ca + "\n" + own
		require.NoError(t, os.WriteFile(file, []byte(text), 0o600))
		home, err := client.Open(t.Context(), client.WithConfigFile(file), client.WithCluster("home"), client.WithBackgroundConnect())
		require.NoError(t, err)
		t.Cleanup(func() { home.Close() })
		other, disconnect, err := clientapi.Of(home).Dial("test", nil)
		if err == nil {
			t.Cleanup(disconnect)
		}
		return other, err
	}
	other, err := dial("ca.pem")
	require.NoError(t, err)
	require.NoError(t, errorOnly(other.ListLocks(t.Context(), "/a").Collect()))
	require.ErrorContains(t, errorOnly(dial("client.pem")), "Endpoints is empty", "it has another CA")
}
