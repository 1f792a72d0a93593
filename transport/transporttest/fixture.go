package transporttest

import (
	"context"
	"io"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"lockstep/transport"
)

// Names of the identities that a Fixture provides.
const (
	ServerNodeID    = "n1"
	ClientPrincipal = "alice"
)

// Fixture is a test network with a server, a client and an untrusted peer. Each test gets a new Fixture.
type Fixture struct {
	// Server and Client authenticate as ServerNodeID and ClientPrincipal, and trust each other. Untrusted
	// has a certificate from a different CA.
	Server, Client, Untrusted transport.Network
	// ServerAddress and UntrustedAddress are free addresses for listeners.
	ServerAddress, UntrustedAddress string
	// UnreachableAddress is an address without a listener. BadAddress is a malformed address.
	UnreachableAddress, BadAddress string
	// Clock is used to compute deadlines.
	Clock clockwork.Clock
	// AdvanceClock advances a fake Clock slightly. It does nothing for a real clock.
	AdvanceClock func()
	// Partition drops all packets between Server and Client until Heal is called.
	Partition, Heal func()
	// PartitionOneWay drops packets from Client to Server only, until HealOneWay is called.
	PartitionOneWay, HealOneWay func()
	// PauseServer freezes the process until ResumeServer is called. Incoming packets are buffered in
	// its sockets.
	PauseServer, ResumeServer func()
}

// FixtureSettings configures the Fixture of a test.
type FixtureSettings struct {
	// MaxStreams is how many streams one side may have open. If it is zero, the fixture must allow
	// several thousand.
	MaxStreams int
	// InjectsFaults is set if the test partitions or pauses hosts, or dials an address without a listener. The
	// idle and handshake timeouts should then be at most a second or two.
	InjectsFaults bool
}

// FixtureFactory returns a new Fixture that is cleaned up with t. Its streams must not buffer more than a few
// megabytes.
type FixtureFactory func(t *testing.T, settings FixtureSettings) Fixture

// waitTimeout is how long a test waits for anything before it fails, in real time.
const waitTimeout = 20 * time.Second

// connectedFixture has one connection.
type connectedFixture struct {
	Fixture
	timeoutCtx             context.Context
	listener               transport.Listener
	clientConn, serverConn transport.Conn
}

func newConnectedFixture(t *testing.T, factory FixtureFactory, settings FixtureSettings) *connectedFixture {
	t.Helper()
	w := factory(t, settings)
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	t.Cleanup(cancel)
	listener, err := w.Server.Listen(w.ServerAddress)
	require.NoError(t, err)
	t.Cleanup(func() { listener.Close() })
	p := &connectedFixture{Fixture: w, timeoutCtx: ctx, listener: listener}
	p.clientConn, p.serverConn = p.dial(t)
	return p
}

func (f *connectedFixture) dial(t *testing.T) (client, server transport.Conn) {
	t.Helper()
	client, err := f.Client.Dial(f.timeoutCtx, f.listener.Addr())
	require.NoError(t, err)
	t.Cleanup(func() { client.Close("test over") })
	server, err = f.listener.Accept(f.timeoutCtx)
	require.NoError(t, err)
	return client, server
}

// dialExpectingError dials while advancing the clock and returns the error.
func (f *connectedFixture) dialExpectingError(t *testing.T, from transport.Network, address string) error {
	t.Helper()
	return f.runWhileAdvancingClock(t, func() error {
		_, err := from.Dial(f.timeoutCtx, address)
		return err
	})
}

// openStream opens a stream from client to server and lets the server read its first byte.
func (f *connectedFixture) openStream(t *testing.T) (client, server transport.Stream) {
	t.Helper()
	client, err := f.clientConn.OpenStream(f.timeoutCtx, transport.PurposeOps)
	require.NoError(t, err)
	mustWrite(t, client, "!")
	server, err = f.serverConn.AcceptStream(f.timeoutCtx)
	require.NoError(t, err)
	require.Equal(t, "!", mustRead(t, server, 1))
	return client, server
}

// eventually advances the clock until condition returns true.
func (f Fixture) eventually(t *testing.T, condition func() bool, description string) {
	t.Helper()
	require.Eventually(t, func() bool {
		f.AdvanceClock()
		return condition()
	}, waitTimeout, 5*time.Millisecond, description)
}

func (f Fixture) awaitClose(t *testing.T, conn transport.Conn) error {
	t.Helper()
	f.eventually(t, func() bool { return conn.Context().Err() != nil }, "the connection ends")
	return context.Cause(conn.Context())
}

// runAsync runs a call in the background. The channel receives its error.
func runAsync(call func() (any, error)) <-chan error {
	result := make(chan error, 1)
	go func() {
		_, err := call()
		result <- err
	}()
	return result
}

// runWhileAdvancingClock runs call while advancing the clock and returns its error. The test fails if
// call does not return in time.
func (f Fixture) runWhileAdvancingClock(t *testing.T, call func() error) error {
	t.Helper()
	result := make(chan error, 1)
	go func() { result <- call() }()
	f.eventually(t, func() bool { return len(result) > 0 }, "the call returns")
	return <-result
}

func mustWrite(t *testing.T, s transport.Stream, text string) {
	t.Helper()
	n, err := s.Write([]byte(text))
	require.NoError(t, err)
	require.Equal(t, len(text), n)
}

func mustRead(t *testing.T, s transport.Stream, size int) string {
	t.Helper()
	buf := make([]byte, size)
	_, err := io.ReadFull(s, buf)
	require.NoError(t, err)
	return string(buf)
}

func writeOneByte(s transport.Stream) error {
	_, err := s.Write([]byte("x"))
	return err
}

func readOneByte(s transport.Stream) error {
	_, err := s.Read(make([]byte, 1))
	return err
}
