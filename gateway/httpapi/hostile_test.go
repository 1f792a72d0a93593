package httpapi

import (
	"bufio"
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"net"
	"net/http"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"lockstep/transport"
)

// openHTTP2 opens a raw HTTP/2 connection that discards all responses. It also returns the headers for
// its first request.
func openHTTP2(t *testing.T, b *fixture, principal string) (net.Conn, *http2.Framer, http2.HeadersFrameParam) {
	t.Helper()
	conn := dialServer(b.servers["n1"], principal)
	go func() { _, _ = io.Copy(io.Discard, conn) }()
	var block bytes.Buffer
	for _, f := range [][2]string{{":method", "POST"}, {":scheme", "http"}, {":path", "/lockstep.v1.ClusterService/GetStatus"}} {
		require.NoError(t, hpack.NewEncoder(&block).WriteField(hpack.HeaderField{Name: f[0], Value: f[1]}))
	}
	_, _ = io.WriteString(conn, http2Preface)
	out := http2.NewFramer(conn, nil)
	require.NoError(t, out.WriteSettings())
	return conn, out, http2.HeadersFrameParam{StreamID: 1, BlockFragment: block.Bytes(), EndStream: true, EndHeaders: true}
}

func TestNonRequestFramesAreLimited(t *testing.T) {
	for principal, limit := range map[string]float64{"": maxUnchargedInputCost, "a": 14 << 20} {
		withFixture(t, func(t *testing.T, b *fixture) {
			conn, out, request := openHTTP2(t, b, principal)
			defer conn.Close()
			require.NoError(t, out.WriteHeaders(request))
			require.NoError(t, conn.SetWriteDeadline(clock.Now().Add(2*time.Second)))
			spent := 0.0
			for out.WriteRawFrame(0xee, 0, 0, nil) == nil {
				spent += inputCostPerFrame
				require.Less(t, spent, limit)
			}
			require.Greater(t, spent, limit/2)
		})
	}
}

func FuzzFrameCounter(f *testing.F) {
	f.Add([]byte("\x00\x00\x02\xee\x00\x00\x00\x00\x00ab\x00\x00\x00\x04\x00\x00\x00\x00\x00"), uint8(4))
	f.Fuzz(func(t *testing.T, data []byte, step uint8) {
		want, got := 0, 0
		for in := bytes.NewBuffer(data); in.Len() >= frameHeaderBytes; want++ {
			header, _ := http2.ReadFrameHeader(in)
			in.Next(int(header.Length))
		}
		var h2, h1 frameCounter
		h1.countFrames([]byte("PO"))
		for part := range slices.Chunk(append([]byte(http2Preface), data...), int(step)+1) {
			frames, _ := h2.countFrames(part)
			got += frames
			frames, _ = h1.countFrames(part)
			require.Zero(t, frames)
		}
		require.Equal(t, want, got)
	})
}

func TestPermissionsAreCheckedBeforeTheBodyIsRead(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.setUpACL("")
		for principal, method := range map[string]string{"a": "ClusterService/SetACL", "nobody": "LeaseService/Acquire"} {
			conn := dialServer(b.servers["n1"], principal)
			fmt.Fprintf(conn, "POST /lockstep.v1.%s HTTP/1.1\r\nHost: n\r\nExpect: 100-continue\r\nContent-Length: 60000\r\n\r\n", method)
			response, err := http.ReadResponse(bufio.NewReader(conn), nil)
			require.NoError(t, err)
			require.Equal(t, http.StatusForbidden, response.StatusCode, method)
			conn.Close()
		}
	})
}

func TestDecodingIsBoundedAndCharged(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.setUpACL("")
		a := b.newClient("a", "n1")
		a.mustPost("429 too_large", "Lease/Acquire", `{"additionalLocks":[%s{}]}`, strings.Repeat("{},", 20_000))
		a.mustPost("200", "Lease/Acquire", `{"path":"/open/x","value":%q}`, strings.Repeat(`{",`, 1000))
		began := clock.Now()
		for range 100 {
			a.mustPost("400 invalid", "Lease/Acquire", `{"additionalLocks":[%s]}`, strings.Repeat("{},", 1500))
		}
		require.Greater(t, clock.Since(began), time.Second)
	})
}

func TestPrincipalWithoutPermissionsCausesNoLogEntry(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		nobody := b.newClient("nobody", b.Followers()[0])
		earlier := nobody.mustPost("200", "Lease/Acquire", `{"path":"/x","untilReleased":true}`).jsonField("secret")
		b.setUpACL("")
		clock.Sleep(time.Minute)
		foreign := rand.Text()
		b.newClient("a", "n1").mustPost("404 lease_unknown", "Lease/Release", secretBody, foreign) // this leaves a receipt
		before := b.Node(b.AwaitLeader()).Stats().Raft.LastIndex
		for _, method := range []string{"Acquire", "Extend", "Release"} {
			nobody.mustPost("403 forbidden", "Lease/"+method, `{"path":"/x","secret":%q}`, rand.Text())
			nobody.mustPost("403 forbidden", "Lease/"+method, `{"path":"/x","secret":%q}`, foreign)
		}
		nobody.mustSendTerraform("403 forbidden", "LOCK", "one")
		require.Equal(t, before, b.Node(b.AwaitLeader()).Stats().Raft.LastIndex)
		nobody.mustPost("200", "Lease/Release", secretBody, earlier)
	})
}

// A proxy multiplexes many clients over one connection.
func TestRejectionsKeepSharedConnectionOpen(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		good, dials := b.newClient("a", "n1").withHTTP2(), 0
		good.Transport.(*http.Transport).DialContext = func(context.Context, string, string) (net.Conn, error) {
			dials++
			return dialServer(b.servers["n1"], "a"), nil
		}
		for range 5 {
			good.mustPost("200", "Cluster/GetStatus", "{}")
			synctest.Wait() // net/http uses a new connection before it puts it into its pool
			good.withHeader("Authorization", "Bearer wrong").mustPost("401 unauthenticated", "Cluster/GetStatus", "{}")
		}
		require.Equal(t, 1, dials)
	})
}

func TestAnonymousRequestsKeepProxyConnectionOpen(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		conn := dialServer(b.servers["n1"], "")
		defer conn.Close()
		in := bufio.NewReader(conn)
		closes := func(header string) bool {
			fmt.Fprintf(conn, "POST /lockstep.v1.LeaseService/Acquire HTTP/1.1\r\nHost: n\r\n%s\r\nContent-Length: 2\r\n\r\n{}", header)
			response, err := http.ReadResponse(in, nil)
			require.NoError(t, err)
			require.NoError(t, response.Body.Close())
			return response.Close
		}
		for range 200 {
			for _, header := range []string{"Accept: */*", "Authorization: Bearer wrong", "Origin: https://other.example"} {
				require.False(t, closes(header), header)
			}
		}
		clock.Sleep(6 * time.Second)
		require.True(t, closes("Accept: */*"), "the login timeout must not interrupt the next user's request")
	})
}

func TestAnonymousHeadersAreNotChargedToProxyPrincipal(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		good := b.newClient("a", "n1")
		good.Transport.(*http.Transport).MaxConnsPerHost = 1
		good.mustPost("200", "Cluster/GetStatus", "{}")
		began := clock.Now()
		for range 1000 {
			good.withHeader("Authorization", strings.Repeat("x", 15<<10)).mustPost("401 unauthenticated", "Cluster/GetStatus", "{}")
		}
		require.Zero(t, clock.Since(began), "the principal's budget has paused the connection")
	})
}

// Load balancers only pick a different node when the client reconnects.
func TestNodeWithoutALeaderClosesTheConnection(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		node := b.Followers()[0]
		b.Isolate(node)
		clock.Sleep(10 * time.Second)
		conn := dialServer(b.servers[node], "a")
		defer conn.Close()
		fmt.Fprint(conn, "POST /lockstep.v1.LeaseService/Acquire HTTP/1.1\r\nHost: n\r\nContent-Length: 13\r\n\r\n"+`{"path":"/x"}`)
		response, err := http.ReadResponse(bufio.NewReader(conn), nil)
		require.NoError(t, err)
		require.Equal(t, "no_leader", response.Header.Get(errorReasonHeader))
		require.True(t, response.Close)
	})
}

// Over-quota requests block in their handlers, even after the client resets them.
func TestResetStreamsDoNotAccumulateGoroutines(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.setUpACL(`{"principal":"a","requests":1}`)
		hog, err := b.Node("n1").AdmitGatewayClient(transport.Peer{Principal: "a"})
		require.NoError(t, err)
		defer hog.Close()
		reserved := 0
		for hog.ReserveMemory(requestOverheadBytes) == nil {
			reserved += requestOverheadBytes
		}
		conn, out, request := openHTTP2(t, b, "a")
		defer conn.Close()
		before, sent := runtime.NumGoroutine(), 0
		require.NoError(t, conn.SetWriteDeadline(clock.Now().Add(time.Second)))
		for ; out.WriteHeaders(request) == nil && out.WriteRSTStream(request.StreamID, http2.ErrCodeCancel) == nil; sent++ {
			request.StreamID += 2
			synctest.Wait()
			require.Less(t, runtime.NumGoroutine()-before, 200)
			require.Less(t, sent, 3000)
		}
		require.Greater(t, sent, 1000)
		require.NoError(t, hog.ReserveMemory(-reserved))
	})
}
