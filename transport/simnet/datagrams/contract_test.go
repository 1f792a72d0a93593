package datagrams_test

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"lockstep/transport/authn"
	"lockstep/transport/certs"
	"lockstep/transport/quic"
	"lockstep/transport/simnet"
	"lockstep/transport/simnet/datagrams"
	"lockstep/transport/transporttest"
)

// The production transport must pass its contract tests over simulated datagrams, with and without
// faults.
func TestContract(t *testing.T) {
	home, elsewhere := newCA(t), newCA(t)
	node := home.node(t, transporttest.ServerNode)
	client := home.client(t, transporttest.ClientPrincipal)
	stranger := elsewhere.node(t, "mallory")
	for _, c := range []struct {
		name    string
		quality simnet.Quality
	}{
		{"healthy", simnet.Quality{}},
		{"lossy", simnet.Quality{
			Latency: 200 * time.Microsecond, Jitter: 200 * time.Microsecond,
			Loss: 0.01, Duplicate: 0.01, Reorder: 0.01,
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel() // the test mostly waits
			transporttest.Run(t, func(t *testing.T, settings transporttest.Settings) transporttest.Fixture {
				return newContractWorld(t, settings, c.quality, node, client, stranger)
			})
		})
	}
}

func newContractWorld(t *testing.T, settings transporttest.Settings, q simnet.Quality,
	node, client, stranger *certs.Credentials,
) transporttest.Fixture {
	t.Helper()
	cfg := quic.DefaultConfig()
	cfg.IdleTimeout, cfg.HandshakeTimeout = time.Minute, time.Minute
	if settings.MaxStreams != 0 {
		cfg.MaxStreams = settings.MaxStreams
	}
	if settings.Faults {
		cfg.KeepAlive, cfg.IdleTimeout, cfg.HandshakeTimeout = 200*time.Millisecond, 1200*time.Millisecond, 1200*time.Millisecond
	}
	net := datagrams.New(simnet.Deps{Mono: clockwork.NewRealClock(), Rand: chance(1)}, datagrams.DefaultConfig())
	at := func(name string, who *certs.Credentials) (*datagrams.Host, *quic.Network) {
		h := net.Host(name)
		return h, newNetwork(t, cfg, h, who)
	}
	server, serverNet := at("server", node)
	_, clientNet := at("client", client)
	_, strangerNet := at("stranger", stranger)
	for _, link := range [][2]string{{"client", "server"}, {"server", "client"}} {
		net.SetLink(link[0], link[1], q)
	}
	return transporttest.Fixture{
		Server: serverNet, Client: clientNet, Untrusted: strangerNet,
		ServerAddress: server.Address(0), UntrustedAddress: "stranger:0",
		Nowhere: server.Address(9999), BadAddress: "elsewhere",
		Clock:  clockwork.NewRealClock(),
		Elapse: func() {},
		Silence: func() {
			net.Cut("client", "server")
			net.Cut("server", "client")
		},
		Resume: func() {
			net.Join("client", "server")
			net.Join("server", "client")
		},
		Mute:    func() { net.Cut("client", "server") },
		Unmute:  func() { net.Join("client", "server") },
		Pause:   func() { net.Pause("server") },
		Unpause: func() { net.Resume("server") },
	}
}

// chance returns a seeded random number generator.
func chance(seed uint64) *rand.Rand { return rand.New(rand.NewPCG(seed, 0)) }

// testCA issues credentials for tests.
type testCA struct {
	*certs.CA
	cert []byte
}

func newCA(tb testing.TB) testCA {
	tb.Helper()
	a, err := certs.NewCA("test", validity())
	require.NoError(tb, err)
	pair, err := a.Pair()
	require.NoError(tb, err)
	return testCA{a, pair.Cert}
}

func validity() certs.Validity {
	return certs.Validity{Now: clockwork.NewRealClock().Now(), For: 1000 * time.Hour}
}

func (a testCA) node(tb testing.TB, id string) *certs.Credentials {
	tb.Helper()
	pair, err := a.IssueNode(id, nil, validity())
	require.NoError(tb, err)
	return a.load(tb, pair)
}

func (a testCA) client(tb testing.TB, principal string) *certs.Credentials {
	tb.Helper()
	pair, err := a.IssueClient(principal, validity())
	require.NoError(tb, err)
	return a.load(tb, pair)
}

func (a testCA) load(tb testing.TB, pair certs.Pair) *certs.Credentials {
	tb.Helper()
	credentials, err := certs.Load(a.cert, pair, clockwork.NewRealClock().Now)
	require.NoError(tb, err)
	return credentials
}

func newNetwork(tb testing.TB, cfg quic.Config, h *datagrams.Host, credentials *certs.Credentials) *quic.Network {
	tb.Helper()
	h.SetResetKey(credentials.ResetKey())
	n, err := quic.New(cfg, quic.Deps{
		Sockets: h.Sockets,
		Auth:    authn.Fixed(credentials),
	})
	require.NoError(tb, err)
	tb.Cleanup(func() { require.NoError(tb, n.Close()) })
	return n
}
