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
	node := home.nodeCredentials(t, transporttest.ServerNodeID)
	client := home.clientCredentials(t, transporttest.ClientPrincipal)
	untrusted := elsewhere.nodeCredentials(t, "mallory")
	for _, c := range []struct {
		name    string
		quality simnet.LinkQuality
	}{
		{"healthy", simnet.LinkQuality{}},
		{"lossy", simnet.LinkQuality{
			Latency: 200 * time.Microsecond, Jitter: 200 * time.Microsecond,
			LossRate: 0.01, DuplicateRate: 0.01, ReorderRate: 0.01,
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel() // the test mostly waits
			transporttest.Run(t, func(t *testing.T, settings transporttest.FixtureSettings) transporttest.Fixture {
				return newContractFixture(t, settings, c.quality, node, client, untrusted)
			})
		})
	}
}

func newContractFixture(t *testing.T, settings transporttest.FixtureSettings, q simnet.LinkQuality,
	node, client, untrusted *certs.Credentials,
) transporttest.Fixture {
	t.Helper()
	cfg := quic.DefaultConfig()
	cfg.IdleTimeout, cfg.HandshakeTimeout = time.Minute, time.Minute
	if settings.MaxStreams != 0 {
		cfg.MaxStreams = settings.MaxStreams
	}
	if settings.InjectsFaults {
		cfg.KeepAlive, cfg.IdleTimeout, cfg.HandshakeTimeout = 200*time.Millisecond, 1200*time.Millisecond, 1200*time.Millisecond
	}
	net := datagrams.New(simnet.Deps{Clock: clockwork.NewRealClock(), Rand: newSeededRand(1)}, datagrams.DefaultConfig())
	at := func(name string, who *certs.Credentials) (*datagrams.Host, *quic.Network) {
		h := net.AddHost(name)
		return h, newNetwork(t, cfg, h, who)
	}
	server, serverNet := at("server", node)
	_, clientNet := at("client", client)
	_, untrustedNet := at("stranger", untrusted)
	for _, link := range [][2]string{{"client", "server"}, {"server", "client"}} {
		net.SetLink(link[0], link[1], q)
	}
	return transporttest.Fixture{
		Server: serverNet, Client: clientNet, Untrusted: untrustedNet,
		ServerAddress: server.Address(0), UntrustedAddress: "stranger:0",
		UnreachableAddress: server.Address(9999), BadAddress: "elsewhere",
		Clock:        clockwork.NewRealClock(),
		AdvanceClock: func() {},
		Partition: func() {
			net.CutLink("client", "server")
			net.CutLink("server", "client")
		},
		Heal: func() {
			net.RestoreLink("client", "server")
			net.RestoreLink("server", "client")
		},
		PartitionOneWay: func() { net.CutLink("client", "server") },
		HealOneWay:      func() { net.RestoreLink("client", "server") },
		PauseServer:     func() { net.Pause("server") },
		ResumeServer:    func() { net.Resume("server") },
	}
}

func newSeededRand(seed uint64) *rand.Rand { return rand.New(rand.NewPCG(seed, 0)) }

type testCA struct {
	*certs.CA
	cert []byte
}

func newCA(tb testing.TB) testCA {
	tb.Helper()
	a, err := certs.NewCA("test", testValidity())
	require.NoError(tb, err)
	pair, err := a.KeyPair()
	require.NoError(tb, err)
	return testCA{a, pair.Cert}
}

func testValidity() certs.Validity {
	return certs.Validity{IssuedAt: clockwork.NewRealClock().Now(), Lifetime: 1000 * time.Hour}
}

func (c testCA) nodeCredentials(tb testing.TB, id string) *certs.Credentials {
	tb.Helper()
	pair, err := c.IssueNode(id, nil, testValidity())
	require.NoError(tb, err)
	return c.loadCredentials(tb, pair)
}

func (c testCA) clientCredentials(tb testing.TB, principal string) *certs.Credentials {
	tb.Helper()
	pair, err := c.IssueClient(principal, testValidity())
	require.NoError(tb, err)
	return c.loadCredentials(tb, pair)
}

func (c testCA) loadCredentials(tb testing.TB, pair certs.KeyPair) *certs.Credentials {
	tb.Helper()
	credentials, err := certs.Load(c.cert, pair, clockwork.NewRealClock().Now)
	require.NoError(tb, err)
	return credentials
}

func newNetwork(tb testing.TB, cfg quic.Config, h *datagrams.Host, credentials *certs.Credentials) *quic.Network {
	tb.Helper()
	h.SetResetKey(credentials.StatelessResetKey())
	n, err := quic.New(cfg, quic.Deps{
		ListenPacket: h.ListenPacket,
		Auth:         authn.NewStatic(credentials),
	})
	require.NoError(tb, err)
	tb.Cleanup(func() { require.NoError(tb, n.Close()) })
	return n
}
