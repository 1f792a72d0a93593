package httpapi

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/nodes/nodestest"
	"lockstep/transport"
	"lockstep/transport/authn"
	"lockstep/transport/certs"
)

const friend = "https://tools.example.com"

// clock uses simulated time inside testing/synctest.
var clock = clockwork.NewRealClock()

// fixture is a cluster with a Server on each node. Time is simulated.
type fixture struct {
	*nodestest.Cluster
	t       *testing.T
	servers map[string]*Server
	meter   *nodestest.CountingMeter
}

func withFixture(t *testing.T, f func(t *testing.T, b *fixture)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		meter := new(nodestest.CountingMeter)
		b := &fixture{nodestest.Start(t, nodestest.Config{NewObserver: meter.ObserverFor}), t, map[string]*Server{}, meter}
		defer func() {
			b.Stop()
			for _, s := range b.servers {
				s.Close()
			}
			clock.Sleep(time.Minute)
		}()
		for _, name := range b.Names() {
			b.serve(name)
		}
		b.AwaitLeader()
		clock.Sleep(2 * time.Second)
		f(t, b)
	})
}

func (b *fixture) serve(node string) {
	b.servers[node] = New(Config{Origins: []string{friend}}, b.Node(node), clock, slog.New(slog.NewTextHandler(b, nil)))
}

// Write captures the Server's error logs.
func (b *fixture) Write(line []byte) (int, error) {
	b.t.Errorf("%s", line)
	return len(line), nil
}

func (b *fixture) crash(node string) {
	b.servers[node].Close()
	b.Crash(node)
}

// pipe is a connection with an optional client certificate.
type pipe struct {
	net.Conn
	principal string
}

func (p pipe) CertificatePeer() (transport.Peer, error) {
	if p.principal == "" {
		return transport.Peer{}, certs.ErrNoCertificate
	}
	return transport.Peer{Principal: p.principal, Address: "door:1"}, nil
}

func (pipe) MarkAuthenticated()    {}
func (pipe) ReportRejection(error) {}

func (pipe) Throttle(context.Context, authn.ResponseCost) bool { return true }

func dial(s *Server, principal string) net.Conn {
	near, far := net.Pipe()
	s.Serve(pipe{far, principal})
	return near
}

// user sends requests to one node as a given principal.
type user struct {
	*http.Client
	t      *testing.T
	header http.Header
}

func (b *fixture) user(principal, node string) user {
	s := b.servers[node]
	return user{t: b.t, header: http.Header{}, Client: &http.Client{Transport: &http.Transport{
		DialContext: func(context.Context, string, string) (net.Conn, error) { return dial(s, principal), nil },
	}}}
}

func (u user) overHTTP2() user {
	protocols := new(http.Protocols)
	protocols.SetUnencryptedHTTP2(true)
	u.Transport.(*http.Transport).Protocols = protocols
	return u
}

func (u user) with(name, value string) user {
	u.header = u.header.Clone()
	u.header.Add(name, value)
	return u
}

// leavingAfter returns a user that disconnects if it gets no response within d.
func (u user) leavingAfter(d time.Duration) user {
	u.Client = &http.Client{Transport: u.Transport, Timeout: d}
	return u
}

// reply is an HTTP response. Its outcome is "200" on success, the status code and reason on failure,
// or "none" if no response arrived.
type reply struct {
	outcome, body string
	header        http.Header
}

// field returns the body field at the given path as text.
func (r reply) field(path ...any) string {
	var v any
	decoder := json.NewDecoder(strings.NewReader(r.body))
	decoder.UseNumber()
	_ = decoder.Decode(&v)
	for _, step := range path {
		if list, is := v.([]any); is {
			v = list[step.(int)]
		} else if fields, is := v.(object); is {
			v = fields[step.(string)]
		}
	}
	return fmt.Sprint(v)
}

func (u user) send(verb, path string, body io.Reader) reply {
	request, err := http.NewRequestWithContext(u.t.Context(), verb, "http://node"+path, body)
	if !assert.NoError(u.t, err) {
		return reply{}
	}
	request.Header = u.header.Clone()
	response, err := u.Do(request)
	if err != nil {
		return reply{outcome: "none", body: err.Error()}
	}
	defer response.Body.Close()
	text, _ := io.ReadAll(response.Body)
	return reply{strings.TrimSpace(fmt.Sprint(response.StatusCode, " ", response.Header.Get(headerReason))), string(text), response.Header}
}

// post calls a method such as "Lease/Acquire".
func (u user) post(method, format string, args ...any) reply {
	path := "/lockstep.v1." + strings.Replace(method, "/", "Service/", 1)
	return u.send(http.MethodPost, path, strings.NewReader(fmt.Sprintf(format, args...)))
}

func (u user) want(outcome, method, format string, args ...any) reply {
	u.t.Helper()
	r := u.post(method, format, args...)
	require.Equal(u.t, outcome, r.outcome, r.body)
	return r
}

// begin sends a request in the background and returns once the server has received it.
func (u user) begin(method, format string, args ...any) <-chan reply {
	done := make(chan reply, 1)
	go func() { done <- u.post(method, format, args...) }()
	clock.Sleep(100 * time.Millisecond)
	return done
}

// open opens a session. It returns a user for that session, the session ID and a function that builds
// the request header for a sequence number.
func (u user) open() (_ user, id string, header func(sequence int) string) {
	u.t.Helper()
	r := u.want("200", "Session/OpenSession", `{"secret":%q,"ttlNs":10e9,"graceNs":1e9}`, rand.Text()[:24])
	id = r.field("sessionOpened", "session")
	return u.with(headerSession, r.header.Get(headerSession)), id, func(sequence int) string {
		return fmt.Sprintf(`"header":{"session":%s,"sequence":%d}`, id, sequence)
	}
}

// allow makes "root" the operator, and lets "a" and "b" acquire locks and write values under /open.
func (b *fixture) allow(quotas string) {
	root, _, header := b.user("root", b.AwaitLeader()).open()
	root.want("200", "Cluster/SetACL", `{%s,"acl":{"quotas":[%s],"rules":[{"principal":"root","path":"/","permissions":16},
		{"principal":"a","path":"/open","permissions":6},{"principal":"b","path":"/open","permissions":6}]}}`, header(1), quotas)
	clock.Sleep(time.Second)
}
