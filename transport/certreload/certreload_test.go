package certreload_test

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"lockstep/transport"
	"lockstep/transport/certreload"
	"lockstep/transport/certs"
)

const interval = 5 * time.Second

// machine is a process with certificate files.
type machine struct {
	t      *testing.T
	clock  *clockwork.FakeClock
	issuer *certs.CA
	keeper *certreload.Reloader

	mu       sync.Mutex
	files    certreload.Files
	reads    int
	err      error
	log      bytes.Buffer
	unwanted []transport.Conn
	// checks counts how often unwanted was requested.
	checks   int
	outdated []transport.Conn
	rejects  error
}

func newCA(t *testing.T, now time.Time) (*certs.CA, []byte) {
	t.Helper()
	a, err := certs.NewCA("test", certs.Validity{Now: now, For: 10000 * time.Hour})
	require.NoError(t, err)
	pair, err := a.Pair()
	require.NoError(t, err)
	return a, pair.Cert
}

func newMachine(t *testing.T) *machine {
	t.Helper()
	m := &machine{t: t, clock: clockwork.NewFakeClock()}
	m.issuer, m.files.CA = newCA(t, m.clock.Now())
	m.files.Cert, m.files.Key = m.pair(5000 * time.Hour)
	r, err := certreload.New(m.files, certreload.Deps{
		Read: func() (certreload.Files, error) {
			m.mu.Lock()
			defer m.mu.Unlock()
			m.reads++
			return m.files, m.err
		},
		Load: func(f certreload.Files) (*certs.Credentials, error) {
			return certs.Load(f.CA, certs.Pair{Cert: f.Cert, Key: f.Key}, m.clock.Now)
		},
		Clock:  m.clock,
		Logger: slog.New(slog.NewTextHandler(m, nil)),
	})
	require.NoError(t, err)
	m.keeper = r
	return m
}

func (m *machine) Outdated() []transport.Conn {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.outdated)
}

func (m *machine) Dial(context.Context, string) (transport.Conn, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return conn{closed: make(chan string, 1)}, m.rejects
}

func (m *machine) pair(valid time.Duration) (cert, key []byte) {
	m.t.Helper()
	pair, err := m.issuer.IssueNode("n1", nil, certs.Validity{Now: m.clock.Now(), For: valid})
	require.NoError(m.t, err)
	return pair.Cert, pair.Key
}

// Write captures log output.
func (m *machine) Write(line []byte) (int, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.log.Write(line)
}

func (m *machine) change(f func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f()
}

// logged returns and clears the captured log.
func (m *machine) logged() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	defer m.log.Reset()
	return m.log.String()
}

func (m *machine) Distrusted() []transport.Conn {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.checks++
	return slices.Clone(m.unwanted)
}

// follow starts Follow and waits until it is idle.
func (m *machine) follow() {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		m.keeper.Follow(ctx, interval, m)
		close(done)
	}()
	m.t.Cleanup(func() {
		cancel()
		<-done
	})
	require.NoError(m.t, m.clock.BlockUntilContext(m.t.Context(), 1))
}

// look triggers one poll and waits for it to finish.
func (m *machine) look(t *testing.T) {
	t.Helper()
	reads := func() int {
		m.mu.Lock()
		defer m.mu.Unlock()
		return m.reads
	}
	before := reads()
	m.clock.Advance(interval)
	require.Eventually(t, func() bool { return reads() > before }, 10*time.Second, time.Millisecond)
}

// awaitLog waits for a log line with the given level and text.
func (m *machine) awaitLog(t *testing.T, level, text string) {
	t.Helper()
	seen := ""
	require.Eventually(t, func() bool {
		seen += m.logged()
		return strings.Contains(seen, "level="+level) && strings.Contains(seen, text)
	}, 10*time.Second, time.Millisecond)
}

func TestFilesAreUsedOnlyAsAPair(t *testing.T) {
	m := newMachine(t)
	first := m.keeper.Current()
	cert, key := m.pair(6000 * time.Hour)

	m.change(func() { m.files.Cert = cert })
	m.keeper.Refresh()
	require.Same(t, first, m.keeper.Current())
	require.Contains(t, m.logged(), certs.ErrKey.Error())
	m.keeper.Refresh()
	require.Empty(t, m.logged(), "logged only once")
	require.True(t, m.keeper.FilesUnusable())
	m.keeper.Reload()
	require.Contains(t, m.logged(), "keeping the current ones", "an explicit reload logs it again")

	m.change(func() { m.err = errors.New("no such file") })
	m.keeper.Refresh()
	m.keeper.Refresh()
	require.Equal(t, 1, strings.Count(m.logged(), "no such file"))

	m.change(func() { m.err, m.files.Key = nil, key })
	m.keeper.Refresh()
	require.Equal(t, m.clock.Now().Add(6000*time.Hour).Unix(), m.keeper.Current().NotAfter.Unix())
	require.Contains(t, m.logged(), "reloaded TLS certificates")
	require.False(t, m.keeper.FilesUnusable())
}

// A process may start while its files are being replaced.
func TestStartDuringRotation(t *testing.T) {
	clock := clockwork.NewRealClock()
	issuer, ca := newCA(t, clock.Now())
	issue := func() certs.Pair {
		pair, err := issuer.IssueNode("n1", nil, certs.Validity{Now: clock.Now(), For: time.Hour})
		require.NoError(t, err)
		return pair
	}
	old, fresh := issue(), issue()
	half, whole := certreload.Files{CA: ca, Cert: old.Cert, Key: fresh.Key}, certreload.Files{CA: ca, Cert: fresh.Cert, Key: fresh.Key}
	open := func(later certreload.Files) error {
		_, err := certreload.New(half, certreload.Deps{
			Read: func() (certreload.Files, error) { return later, nil },
			Load: func(f certreload.Files) (*certs.Credentials, error) {
				return certs.Load(f.CA, certs.Pair{Cert: f.Cert, Key: f.Key}, clock.Now)
			},
			Clock: clock, Logger: slog.New(slog.DiscardHandler),
		})
		return err
	}
	require.NoError(t, open(whole))
	require.ErrorIs(t, open(half), certs.ErrKey)
}

// A partially written file can look valid, for example a bundle that is missing its second CA.
func TestFollowWaitsForStableFiles(t *testing.T) {
	m := newMachine(t)
	_, second := newCA(t, m.clock.Now())
	m.follow()
	whole := m.files.CA
	m.change(func() { m.files.CA = slices.Concat(whole, second) })
	m.look(t)
	require.Len(t, m.keeper.Current().CAs(), 1)
	m.look(t)
	m.awaitLog(t, "INFO", "cas=2")
	require.Len(t, m.keeper.Current().CAs(), 2)
}

// conn is a fake connection that records being closed.
type conn struct {
	transport.Conn
	closed chan string
}

func (c conn) Peer() transport.Peer { return transport.Peer{Principal: "alice"} }

func (c conn) Close(reason string) error {
	c.closed <- reason
	return nil
}

func TestConnectionsOfFormerCAsAreClosed(t *testing.T) {
	m := newMachine(t)
	closed := make(chan string, 100)
	for range 3 {
		m.unwanted = append(m.unwanted, conn{closed: closed})
	}
	m.follow()
	m.look(t)
	m.look(t)
	require.Empty(t, closed, "nothing has changed")

	m.change(func() { m.files.Cert, m.files.Key = m.pair(6000 * time.Hour) })
	m.keeper.Reload()
	for left := 2; left >= 0; left-- {
		require.Contains(t, <-closed, "no longer trusted")
		require.Empty(t, closed, "one after the other")
		if left > 0 {
			require.NoError(t, m.clock.BlockUntilContext(t.Context(), 2 /* the ticker and this pause */))
			m.clock.Advance(100 * time.Millisecond)
		}
	}
}

// A handshake that started with the old credentials may complete after the connections have been checked.
func TestLateConnectionsOfFormerCAsAreClosed(t *testing.T) {
	m := newMachine(t)
	m.follow()
	m.change(func() { m.files.Cert, m.files.Key = m.pair(6000 * time.Hour) })
	m.keeper.Reload()
	checked := func(times int) {
		require.Eventually(t, func() bool {
			m.mu.Lock()
			defer m.mu.Unlock()
			return m.checks == times
		}, 10*time.Second, time.Millisecond)
	}
	checked(1)
	closed := make(chan string, 1)
	m.change(func() { m.unwanted = []transport.Conn{conn{closed: closed}} })
	m.look(t)
	checked(2)
	require.Contains(t, <-closed, "no longer trusted")
}

// A working connection is kept if the peer rejects the new certificate.
func TestOutdatedConnectionsAreReplaced(t *testing.T) {
	m := newMachine(t)
	closed := make(chan string, 100)
	m.outdated = []transport.Conn{conn{closed: closed}}
	m.rejects = errors.New("n2 does not trust the CA")
	m.follow()
	m.change(func() { m.files.Cert, m.files.Key = m.pair(6000 * time.Hour) })
	m.keeper.Reload()
	m.awaitLog(t, "WARN", "n2 does not trust the CA")
	m.look(t)
	require.Empty(t, closed)
	m.change(func() { m.rejects = nil })
	m.look(t)
	require.Contains(t, <-closed, "reconnecting")
}

func TestExpiryIsAnnounced(t *testing.T) {
	m := newMachine(t)
	m.change(func() { m.files.Cert, m.files.Key = m.pair(31 * 24 * time.Hour) })
	m.keeper.Refresh()
	m.logged()
	m.follow()
	require.Empty(t, m.logged())
	m.clock.Advance(24*time.Hour - interval)
	m.look(t)
	m.awaitLog(t, "WARN", "the certificate for node/n1 expires on")
	m.look(t)
	m.look(t)
	require.Empty(t, m.logged(), "once a day")
	m.clock.Advance(24 * time.Hour)
	m.look(t)
	m.awaitLog(t, "WARN", "the certificate for node/n1 expires on")
	m.clock.Advance(30 * 24 * time.Hour)
	m.look(t)
	m.awaitLog(t, "ERROR", "the certificate for node/n1 expired on")
}

// Some CAs do not backdate certificates, and their clock may be ahead.
func TestEarlyCertificateIsUsedOnceItIsValid(t *testing.T) {
	m := newMachine(t)
	keeper, err := certreload.New(m.files, certreload.Deps{
		Read: func() (certreload.Files, error) { return m.files, nil },
		Load: func(f certreload.Files) (*certs.Credentials, error) {
			own, err := certs.Load(f.CA, certs.Pair{Cert: f.Cert, Key: f.Key}, m.clock.Now)
			require.NoError(t, err)
			return own, own.Check()
		},
		Clock: m.clock, Logger: slog.New(slog.NewTextHandler(m, nil)),
	})
	require.NoError(t, err)
	old := keeper.Current()
	early, err := m.issuer.IssueNode("n1", nil, certs.Validity{Now: m.clock.Now().Add(time.Hour), For: time.Hour})
	require.NoError(t, err)
	m.files.Cert, m.files.Key = early.Cert, early.Key
	keeper.Refresh()
	keeper.Refresh()
	require.Same(t, old, keeper.Current())
	require.Equal(t, 1, strings.Count(m.log.String(), "keeping the current ones"))
	m.clock.Advance(time.Hour)
	keeper.Refresh()
	require.NotSame(t, old, keeper.Current())
}
