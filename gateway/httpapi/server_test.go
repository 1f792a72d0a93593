package httpapi

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect/v2"
	"connectrpc.com/connect/v2/connecthttp"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/fairshare"
)

const acquirePath = "/lockstep.v1.LeaseService/Acquire"

func TestBadInputGetsATypedError(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		u, huge := b.newClient("a", "n1"), strings.Repeat(" ", 2*maxBodyBytes)
		for i, test := range []struct {
			got                  testResponse
			outcome, wantMessage string
		}{
			{u.post("Lease/Acquire", `{"path":`), "400 invalid", "malformed"},
			{u.post("Lease/Acquire", `{"path":"/x","ttl":5}`), "400 invalid", `unknown field "ttl"; valid fields are {path, ttlMs,`},
			{u.post("Lease/Acquire", "{\"path\":\"/\xff\"}"), "400 invalid", "UTF-8"},
			{u.post("Lease/Acquire", ``), "400 invalid", "path"},
			{u.post("Lease/Acquire", `{"path":"/x","ttlMs":0}`), "400 invalid", "invalid ttlMs 0"},
			{u.post("Lease/Acquire", `{"path":"/x","waitMs":-2}`), "400 invalid", "invalid waitMs -2"},
			{u.post("Lease/Acquire", `{"path":"/x","waitMs":2592000000}`), "400 invalid", "between 0 and 2147483647 (24.8 days), or -1"},
			{u.post("Lease/Acquire", `{"path":"/x","waitMs":0.5}`), "400 invalid", "invalid waitMs 0.5: must be an integer"},
			{u.post("Lease/Acquire", `{"path":"/x","ttlMs":31536000000}`), "400 invalid", "between 1 and 2592000000"},
			{u.post("Lease/Acquire", `{"path":"/x","lockDelayMs":-1}`), "400 invalid", "between 0 and 3600000"},
			{u.post("Lease/Acquire", `{"path":"/x","priority":-1}`), "400 invalid", "between 0 and 1000"},
			{u.post("Lease/Acquire", `{"path":"/x","additionalLocks":[{"permits":1e10}]}`), "400 invalid", "between 1 and 1073741824"},
			{u.post("Lease/Acquire", `{"path":"/x","ttlMs":1,"untilReleased":true}`), "400 invalid", "mutually exclusive"},
			{u.post("Lease/Acquire", `{"path":"/x","secret":"short"}`), "400 invalid", "length 5"},
			{u.withHeader(idempotencyKeyHeader, "short").post("Lease/Acquire", `{"path":"/x"}`), "400 invalid", "5 bytes"},
			{u.withHeader("Content-Type", "application/proto").post("Lease/Acquire", "\x0a\x02/x\x4a\x02\x78\x01"), "400 invalid", "unknown field"},
			{u.post("Lock/Acquire", `{"path":"/x"}`), "400 invalid", "LeaseService"},
			{u.post("Session/SendHeartbeats", `{}`), "400 invalid", sessionHeader},
			{u.post("Lease/Acquire", `{"path":"/x","mode":"shared"}`), "400 invalid", "MODE_SHARED"},
			{u.post("Lease/Acquire", `{"path":"/x","permits":2}`), "400 invalid", "add `totalPermits`"},
			{u.post("Lease/Release", `{"path":"/x"}`), "400 invalid", "no secret"},
			{u.withHeader("Content-Encoding", "gzip").post("Lease/Acquire", `{}`), "400 invalid", "compressed"},
			{u.send(http.MethodGet, "/terraform/x", nil), "400 invalid", "does not store state"},
			{u.post("Lock/Watch", `{}`), "400 invalid", "stream"},
			{u.post("Lease/Take", `{}`), "404 unknown_method", openAPIPath},
			{u.send(http.MethodGet, acquirePath, nil), "400 invalid", "use POST"},
			{u.send(http.MethodPost, acquirePath, strings.NewReader(huge)), "429 too_large", "65536"},
			{u.send(http.MethodPost, acquirePath, io.MultiReader(strings.NewReader(huge))), "429 too_large", "65536"},
			{b.newClient("", "n1").post("Lease/Acquire", `{"path":"/x"}`), "401 unauthenticated", "no credentials"},
			{u.withHeader("Authorization", "Digest x").post("Lease/Acquire", `{"path":"/x"}`), "401 unauthenticated", "Basic"},
			{u.withHeader("Authorization", "Bearer x").post("Lease/Acquire", `{"path":"/x"}`), "401 unauthenticated", "password"},
			{u.withHeader("Origin", "null").post("Lease/Acquire", `{"path":"/x"}`), "403 not_permitted", "http.origins"},
			{u.withHeader("Origin", "http://node").send("LOCK", "/x", strings.NewReader(`{"ID":"1"}`)), "403 not_permitted", "http.origins"},
		} {
			assert.Equal(t, test.outcome, test.got.outcome, "row %d: %s", i, test.got.body)
			assert.Contains(t, test.got.jsonField("message"), test.wantMessage, "row %d", i)
		}
		require.Equal(t, "204", b.newClient("", "n1").withHeader("Origin", allowedOrigin).send(http.MethodOptions, acquirePath, nil).outcome)
		allowed := u.withHeader("Origin", allowedOrigin).mustPost("200", "Lease/Acquire", `{"path":"/x"}`)
		require.Equal(t, allowedOrigin, allowed.header.Get("Access-Control-Allow-Origin"))
	})
}

func TestSlowCallersTimeOut(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		head := "POST " + acquirePath + " HTTP/1.1\r\nHost: n\r\n"
		for sent, want := range map[string]string{"": "", head: "", head + "Content-Length: 9\r\n\r\n{": "Lockstep-Reason: too_slow"} {
			conn, began := dialServer(b.servers["n1"], "a"), clock.Now()
			_, _ = io.WriteString(conn, sent)
			response, _ := io.ReadAll(conn)
			assert.Contains(t, string(response), want)
			if want == "" {
				assert.Equal(t, readHeaderTimeout, clock.Since(began))
			} else {
				assert.Less(t, clock.Since(began), 2*readTimeout+time.Second)
			}
		}
	})
}

func TestDelayedFirstRequestIsServed(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		for _, u := range []testClient{b.newClient("a", "n1"), b.newClient("a", "n1").withHTTP2()} {
			u.Transport.(*http.Transport).DialContext = func(context.Context, string, string) (net.Conn, error) {
				conn := dialServer(b.servers["n1"], "a")
				clock.Sleep(25 * time.Second)
				return conn, nil
			}
			u.mustPost("200", "Cluster/GetStatus", `{}`)
		}
	})
}

func TestMalformedRequestsCountTowardsTheQuota(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.setUpACL(`{"principal":"a","requests":3}`)
		u := b.newClient("a", "n1")
		for range 3 {
			u.mustPost("400 invalid", "Lease/Acquire", "{")
		}
		require.Equal(t, "1", u.mustPost("503 busy", "Lease/Acquire", `{"path":"/open/x"}`).header.Get("Retry-After"))
		require.Contains(t, u.withHeader("Content-Type", "application/connect+json").post("Cluster/Backup", "").body, "busy")
	})
}

func TestAllMethodsAreDescribedAndServed(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		require.Equal(t, "401 unauthenticated", b.newClient("", "n1").send(http.MethodGet, openAPIPath, nil).outcome)
		d := b.newClient("a", "n1").send(http.MethodGet, openAPIPath, nil)
		require.Contains(t, d.jsonField("components", "schemas", "LeaseServiceAcquireRequest", "properties", "ttlMs", "description"),
			"30 seconds")
		for _, name := range regexp.MustCompile(`#/components/schemas/([\w.]+)`).FindAllStringSubmatch(d.body, -1) {
			require.Contains(t, d.body, `"`+name[1]+`":{`)
		}
		for _, m := range allServiceMethods() {
			require.Contains(t, d.body, `"`+methodURLPath(m)+`"`)
			if !m.IsStreamingServer() && m.Parent().Name() != "LeaseService" && m.Name() != "Take" && m.Name() != "Ping" {
				require.NotNil(t, newClientFrame(findMessageType(m.Input()).New().Interface()).GetBody(), m.Name())
			}
			require.Regexp(t, "^(200|400 )", b.newClient("a", "n1").send(http.MethodPost, methodURLPath(m), nil).outcome, m.Name())
		}
	})
}

// FuzzConnection checks that arbitrary input cannot cause a panic, leak reserved resources or affect
// another principal's lease.
func FuzzConnection(f *testing.F) {
	seed := func(line, headers, body string) { f.Add(line+" HTTP/1.1\r\nHost: n\r\n"+headers, body) }
	seed("POST "+acquirePath, "Idempotency-Key: 0123456789abcdef\r\n",
		`{"path":"/open/x","waitMs":9,"value":"v","additionalLocks":[{"path":"/open","totalPermits":2}]}`)
	seed("POST "+acquirePath, "Content-Type: application/grpc-web\r\n", "\x00\x00\x00\x00\x04\x0a\x02/x")
	seed("POST /lockstep.v1.LeaseService/Release", "Authorization: Basic YTpi\r\n", `{"secret":"0123456789abcdef","token":1}`)
	seed("POST /lockstep.v1.SessionService/SendHeartbeats", "Lockstep-Session: 1.00, 2.00\r\n",
		`{"heartbeats":[{"session":1},{"session":2}]}`)
	seed("POST /lockstep.v1.LockService/Watch", "Content-Type: application/connect+json\r\n", "\x00\x00\x00\x00\x02{}")
	seed("LOCK /open/y", "", `{"ID":"1","Created":"2026-12-28T01:02:03Z"}`)
	seed("UNLOCK /open/x", "", "")
	f.Add("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\x00\x00\x00\x04\x00\x00\x00\x00\x00", "")
	f.Fuzz(func(t *testing.T, head, body string) {
		withFixture(t, func(t *testing.T, b *fixture) {
			b.setUpACL("")
			victim, node := b.newClient("b", b.AwaitLeader()), b.Followers()[0]
			secret := victim.mustPost("200", "Lease/Acquire", `{"path":"/open/x"}`).jsonField("secret")
			conn := dialServer(b.servers[node], "a")
			_ = conn.SetDeadline(clock.Now().Add(time.Second))
			go fmt.Fprintf(conn, "%sContent-Length: %d\r\n\r\n%s", head, len(body), body)
			_, _ = io.Copy(io.Discard, conn)
			require.NoError(t, conn.Close())
			clock.Sleep(3 * time.Second)
			victim.mustPost("200", "Lease/Extend", secretBody, secret)
			for _, kind := range fairshare.AllResources() {
				require.Zero(t, b.Node(node).Stats().Peers.ResourceUsage[kind].Used, kind)
			}
		})
	})
}

func TestPipelinedAndAmbiguousRequests(t *testing.T) {
	request := func(headers, body string) string {
		return fmt.Sprintf("POST %s HTTP/1.1\r\nHost: n\r\n%sContent-Length: %d\r\n\r\n%s", acquirePath, headers, len(body), body)
	}
	const waits = `{"path":"/x","ttlMs":130000,"waitMs":-1}`
	chunked := "POST " + acquirePath + " HTTP/1.1\r\nHost: n\r\nTransfer-Encoding: chunked\r\n\r\n2\r\n{}\r\n0\r\n\r\n"
	statuses := regexp.MustCompile(`HTTP/1.1 (\d+)`)
	withFixture(t, func(t *testing.T, b *fixture) {
		for _, test := range []struct{ sent, want string }{
			{request("", waits) + request("", waits) + request("", `{"path":"/x"}`) + chunked + request("", waits), "200 200 409 400 200"},
			{request("", waits), "200"},
			{request("Connection: close\r\n", "{}") + request("", waits), "400"},
			{request("Expect: 100-continue\r\n", waits), "100 200"},
			{request("Transfer-Encoding : chunked\r\n", waits), "400"},
			{request("Content-Length: 1\r\n", waits), "400"},
			{request("Origin: null\r\n", request("", waits)), "403"},
		} {
			conn := dialServer(b.servers["n1"], "a")
			go io.WriteString(conn, test.sent)
			responses, _ := io.ReadAll(conn)
			var got []string
			for _, m := range statuses.FindAllStringSubmatch(string(responses), -1) {
				got = append(got, m[1])
			}
			assert.Equal(t, test.want, strings.Join(got, " "), test.sent)
		}
	})
}

func TestUnauthenticatedPeerCannotKeepAnHTTP2Connection(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		u, dials := b.newClient("", "n1").withHTTP2(), 0
		u.Transport.(*http.Transport).DialContext = func(context.Context, string, string) (net.Conn, error) {
			dials++
			return dialServer(b.servers["n1"], ""), nil
		}
		for _, via := range []connecthttp.Option{connecthttp.WithGRPC(), connecthttp.WithGRPCWeb(), connecthttp.WithProtoJSON()} {
			watch := openStream[lockstepv1.WatchFrame](u, "LockService/Watch", newWatchSet(""), via)
			require.False(t, watch.Receive())
			require.Equal(t, connect.CodeUnauthenticated, connect.CodeOf(watch.Err()))
			require.Equal(t, "unauthenticated", watch.info.ResponseTrailer().Get(errorReasonHeader))
			clock.Sleep(5 * time.Second)
		}
		u.mustPost("401 unauthenticated", "Cluster/GetStatus", "{}")
		require.Equal(t, 2, dials)
	})
}
