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

const pollInterval = 5 * time.Second

type fakeProcess struct {
	t        *testing.T
	clock    *clockwork.FakeClock
	issuer   *certs.CA
	reloader *certreload.Reloader

	mu                  sync.Mutex
	files               certreload.CredentialFiles
	readCount           int
	readErr             error
	log                 bytes.Buffer
	distrustedConns     []transport.Conn
	distrustedCallCount int
	outdatedConns       []transport.Conn
	dialErr             error
}

func newCA(t *testing.T, now time.Time) (*certs.CA, []byte) {
	t.Helper()
	a, err := certs.NewCA("test", certs.Validity{IssuedAt: now, Lifetime: 10000 * time.Hour})
	require.NoError(t, err)
	pair, err := a.KeyPair()
	require.NoError(t, err)
	return a, pair.Cert
}

func newFakeProcess(t *testing.T) *fakeProcess {
	t.Helper()
	m := &fakeProcess{t: t, clock: clockwork.NewFakeClock()}
	m.issuer, m.files.CA = newCA(t, m.clock.Now())
	m.files.Cert, m.files.Key = m.issueKeyPair(5000 * time.Hour)
	r, err := certreload.New(m.files, certreload.Deps{
		ReadFiles: func() (certreload.CredentialFiles, error) {
			m.mu.Lock()
			defer m.mu.Unlock()
			m.readCount++
			return m.files, m.readErr
		},
		LoadCredentials: func(f certreload.CredentialFiles) (*certs.Credentials, error) {
			return certs.Load(f.CA, certs.KeyPair{Cert: f.Cert, Key: f.Key}, m.clock.Now)
		},
		Clock:  m.clock,
		Logger: slog.New(slog.NewTextHandler(m, nil)),
	})
	require.NoError(t, err)
	m.reloader = r
	return m
}

func (p *fakeProcess) OutdatedConns() []transport.Conn {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.outdatedConns)
}

func (p *fakeProcess) Dial(context.Context, string) (transport.Conn, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return fakeConn{closeReasonCh: make(chan string, 1)}, p.dialErr
}

func (p *fakeProcess) issueKeyPair(valid time.Duration) (cert, key []byte) {
	p.t.Helper()
	pair, err := p.issuer.IssueNode("n1", nil, certs.Validity{IssuedAt: p.clock.Now(), Lifetime: valid})
	require.NoError(p.t, err)
	return pair.Cert, pair.Key
}

// Write captures log output.
func (p *fakeProcess) Write(line []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.log.Write(line)
}

func (p *fakeProcess) withLock(f func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f()
}

func (p *fakeProcess) takeLog() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	defer p.log.Reset()
	return p.log.String()
}

func (p *fakeProcess) DistrustedConns() []transport.Conn {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.distrustedCallCount++
	return slices.Clone(p.distrustedConns)
}

// startWatch starts Watch and waits until it is idle.
func (p *fakeProcess) startWatch() {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		p.reloader.Watch(ctx, pollInterval, p)
		close(done)
	}()
	p.t.Cleanup(func() {
		cancel()
		<-done
	})
	require.NoError(p.t, p.clock.BlockUntilContext(p.t.Context(), 1))
}

// pollOnce triggers one poll and waits for it to finish.
func (p *fakeProcess) pollOnce(t *testing.T) {
	t.Helper()
	reads := func() int {
		p.mu.Lock()
		defer p.mu.Unlock()
		return p.readCount
	}
	before := reads()
	p.clock.Advance(pollInterval)
	require.Eventually(t, func() bool { return reads() > before }, 10*time.Second, time.Millisecond)
}

func (p *fakeProcess) awaitLog(t *testing.T, level, text string) {
	t.Helper()
	seen := ""
	require.Eventually(t, func() bool {
		seen += p.takeLog()
		return strings.Contains(seen, "level="+level) && strings.Contains(seen, text)
	}, 10*time.Second, time.Millisecond)
}

func TestMismatchedKeyAndCertificateAreIgnored(t *testing.T) {
	m := newFakeProcess(t)
	first := m.reloader.Current()
	cert, key := m.issueKeyPair(6000 * time.Hour)

	m.withLock(func() { m.files.Cert = cert })
	m.reloader.ReloadIfChanged()
	require.Same(t, first, m.reloader.Current())
	require.Contains(t, m.takeLog(), certs.ErrKeyMismatch.Error())
	m.reloader.ReloadIfChanged()
	require.Empty(t, m.takeLog(), "logged only once")
	require.True(t, m.reloader.FilesUnusable())
	m.reloader.Reload()
	require.Contains(t, m.takeLog(), "keeping the current ones", "an explicit reload logs it again")

	m.withLock(func() { m.readErr = errors.New("no such file") })
	m.reloader.ReloadIfChanged()
	m.reloader.ReloadIfChanged()
	require.Equal(t, 1, strings.Count(m.takeLog(), "no such file"))

	m.withLock(func() { m.readErr, m.files.Key = nil, key })
	m.reloader.ReloadIfChanged()
	require.Equal(t, m.clock.Now().Add(6000*time.Hour).Unix(), m.reloader.Current().NotAfter.Unix())
	require.Contains(t, m.takeLog(), "reloaded TLS certificates")
	require.False(t, m.reloader.FilesUnusable())
}

// A process may start while its files are being replaced.
func TestStartDuringRotation(t *testing.T) {
	clock := clockwork.NewRealClock()
	issuer, ca := newCA(t, clock.Now())
	issue := func() certs.KeyPair {
		pair, err := issuer.IssueNode("n1", nil, certs.Validity{IssuedAt: clock.Now(), Lifetime: time.Hour})
		require.NoError(t, err)
		return pair
	}
	old, fresh := issue(), issue()
	half := certreload.CredentialFiles{CA: ca, Cert: old.Cert, Key: fresh.Key}
	whole := certreload.CredentialFiles{CA: ca, Cert: fresh.Cert, Key: fresh.Key}
	open := func(later certreload.CredentialFiles) error {
		_, err := certreload.New(half, certreload.Deps{
			ReadFiles: func() (certreload.CredentialFiles, error) { return later, nil },
			LoadCredentials: func(f certreload.CredentialFiles) (*certs.Credentials, error) {
				return certs.Load(f.CA, certs.KeyPair{Cert: f.Cert, Key: f.Key}, clock.Now)
			},
			Clock: clock, Logger: slog.New(slog.DiscardHandler),
		})
		return err
	}
	require.NoError(t, open(whole))
	require.ErrorIs(t, open(half), certs.ErrKeyMismatch)
}

// A partially written file can look valid, for example a bundle that is missing its second CA.
func TestWatchWaitsForStableFiles(t *testing.T) {
	m := newFakeProcess(t)
	_, second := newCA(t, m.clock.Now())
	m.startWatch()
	whole := m.files.CA
	m.withLock(func() { m.files.CA = slices.Concat(whole, second) })
	m.pollOnce(t)
	require.Len(t, m.reloader.Current().CAs(), 1)
	m.pollOnce(t)
	m.awaitLog(t, "INFO", "cas=2")
	require.Len(t, m.reloader.Current().CAs(), 2)
}

type fakeConn struct {
	transport.Conn
	closeReasonCh chan string
}

func (c fakeConn) Peer() transport.Peer { return transport.Peer{Principal: "alice"} }

func (c fakeConn) Close(reason string) error {
	c.closeReasonCh <- reason
	return nil
}

func TestConnectionsOfFormerCAsAreClosed(t *testing.T) {
	m := newFakeProcess(t)
	closed := make(chan string, 100)
	for range 3 {
		m.distrustedConns = append(m.distrustedConns, fakeConn{closeReasonCh: closed})
	}
	m.startWatch()
	m.pollOnce(t)
	m.pollOnce(t)
	require.Empty(t, closed, "nothing has changed")

	m.withLock(func() { m.files.Cert, m.files.Key = m.issueKeyPair(6000 * time.Hour) })
	m.reloader.Reload()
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
	m := newFakeProcess(t)
	m.startWatch()
	m.withLock(func() { m.files.Cert, m.files.Key = m.issueKeyPair(6000 * time.Hour) })
	m.reloader.Reload()
	checked := func(times int) {
		require.Eventually(t, func() bool {
			m.mu.Lock()
			defer m.mu.Unlock()
			return m.distrustedCallCount == times
		}, 10*time.Second, time.Millisecond)
	}
	checked(1)
	closed := make(chan string, 1)
	m.withLock(func() { m.distrustedConns = []transport.Conn{fakeConn{closeReasonCh: closed}} })
	m.pollOnce(t)
	checked(2)
	require.Contains(t, <-closed, "no longer trusted")
}

// A working connection is kept if the peer rejects the new certificate.
func TestOutdatedConnectionsAreReplaced(t *testing.T) {
	m := newFakeProcess(t)
	closed := make(chan string, 100)
	m.outdatedConns = []transport.Conn{fakeConn{closeReasonCh: closed}}
	m.dialErr = errors.New("n2 does not trust the CA")
	m.startWatch()
	m.withLock(func() { m.files.Cert, m.files.Key = m.issueKeyPair(6000 * time.Hour) })
	m.reloader.Reload()
	m.awaitLog(t, "WARN", "n2 does not trust the CA")
	m.pollOnce(t)
	require.Empty(t, closed)
	m.withLock(func() { m.dialErr = nil })
	m.pollOnce(t)
	require.Contains(t, <-closed, "reconnecting")
}

func TestExpiryWarningsAreLoggedDaily(t *testing.T) {
	m := newFakeProcess(t)
	m.withLock(func() { m.files.Cert, m.files.Key = m.issueKeyPair(31 * 24 * time.Hour) })
	m.reloader.ReloadIfChanged()
	m.takeLog()
	m.startWatch()
	require.Empty(t, m.takeLog())
	m.clock.Advance(24*time.Hour - pollInterval)
	m.pollOnce(t)
	m.awaitLog(t, "WARN", "the certificate for node/n1 expires on")
	m.pollOnce(t)
	m.pollOnce(t)
	require.Empty(t, m.takeLog(), "once a day")
	m.clock.Advance(24 * time.Hour)
	m.pollOnce(t)
	m.awaitLog(t, "WARN", "the certificate for node/n1 expires on")
	m.clock.Advance(30 * 24 * time.Hour)
	m.pollOnce(t)
	m.awaitLog(t, "ERROR", "the certificate for node/n1 expired on")
}

// Some CAs do not backdate certificates, and their clock may be ahead.
func TestEarlyCertificateIsUsedOnceItIsValid(t *testing.T) {
	m := newFakeProcess(t)
	reloader, err := certreload.New(m.files, certreload.Deps{
		ReadFiles: func() (certreload.CredentialFiles, error) { return m.files, nil },
		LoadCredentials: func(f certreload.CredentialFiles) (*certs.Credentials, error) {
			creds, err := certs.Load(f.CA, certs.KeyPair{Cert: f.Cert, Key: f.Key}, m.clock.Now)
			require.NoError(t, err)
			return creds, creds.Validate()
		},
		Clock: m.clock, Logger: slog.New(slog.NewTextHandler(m, nil)),
	})
	require.NoError(t, err)
	old := reloader.Current()
	early, err := m.issuer.IssueNode("n1", nil, certs.Validity{IssuedAt: m.clock.Now().Add(time.Hour), Lifetime: time.Hour})
	require.NoError(t, err)
	m.files.Cert, m.files.Key = early.Cert, early.Key
	reloader.ReloadIfChanged()
	reloader.ReloadIfChanged()
	require.Same(t, old, reloader.Current())
	require.Equal(t, 1, strings.Count(m.log.String(), "keeping the current ones"))
	m.clock.Advance(time.Hour)
	reloader.ReloadIfChanged()
	require.NotSame(t, old, reloader.Current())
}
