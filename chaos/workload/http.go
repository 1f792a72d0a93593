package workload

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"connectrpc.com/connect/v2"
	"connectrpc.com/connect/v2/connecthttp"

	"lockstep/chaos/plan"
	"lockstep/client"
	"lockstep/linearizability/history"
)

const (
	// httpAttemptTimeout is the timeout for most HTTP requests. When it expires, the caller retries
	// on the next node.
	httpAttemptTimeout = 2 * time.Second
	// longHTTPAttemptTimeout is the timeout for the remaining HTTP requests. It tests that gateways
	// keep a waiting lease in the queue.
	longHTTPAttemptTimeout = 12 * time.Second
	httpRetryDelay         = 100 * time.Millisecond
	// httpCallNumberBase keeps HTTP call numbers from colliding with the Go client's.
	httpCallNumberBase = 1 << 47
)

// httpClient calls one cluster's HTTP API, following docs/clients/http.md.
type httpClient struct {
	*clientProcess
	// clusterName is empty outside a federation. nodeNames and recorder are limited to that cluster.
	clusterName  string
	nodeNames    []string
	recorder     history.Recorder
	stdlibClient *http.Client
	// encoding selects JSON, gRPC or gRPC-Web.
	encoding connecthttp.Option
	// If sendsTimeoutHeader is false, the caller just disconnects when it times out.
	sendsTimeoutHeader bool
	// nodeIndex selects the node for the next request.
	nodeIndex atomic.Int64
	// activeBursts counts the GatewayBurst steps in progress. While it is nonzero, requests use
	// longHTTPAttemptTimeout and go to the same node until that node fails.
	activeBursts  atomic.Int32
	lastSessionID atomic.Uint64
}

// newHTTPClient creates a client with a random protocol. Its connections are closed when lifetime is done.
func (p *clientProcess) newHTTPClient(lifetime context.Context, cluster int) *httpClient {
	protocol, binaryEncoding := "http/1.1", connecthttp.WithGRPCWeb()
	if p.randIntN(2) == 0 {
		protocol, binaryEncoding = "h2", connecthttp.WithGRPC()
	}
	httpTransport := &http.Transport{
		Protocols: new(http.Protocols), HTTP2: &http.HTTP2Config{SendPingTimeout: httpAttemptTimeout, PingTimeout: 2 * httpAttemptTimeout},
		DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
			ctx, cancel := p.withTimeout(ctx, httpAttemptTimeout)
			defer cancel()
			conn, err := p.deps.DialHTTP(ctx, strings.TrimSuffix(address, ":80"), protocol)
			if err == nil {
				context.AfterFunc(lifetime, func() { _ = conn.Close() })
			}
			return conn, err
		},
	}
	httpTransport.Protocols.SetHTTP1(protocol != "h2")
	httpTransport.Protocols.SetUnencryptedHTTP2(protocol == "h2") // Deps.DialHTTP handles TLS
	c := &httpClient{
		clientProcess: p, nodeNames: p.nodeNames, stdlibClient: &http.Client{Transport: httpTransport}, encoding: connecthttp.WithProtoJSON(),
	}
	if p.randIntN(3) == 0 {
		c.encoding, c.sendsTimeoutHeader = binaryEncoding, true
	}
	if s := p.cfg.Plan.Settings; s.Federated() {
		c.clusterName, c.nodeNames = plan.ClusterName(cluster), nil
		for _, n := range s.ClusterNodes(cluster) {
			c.nodeNames = append(c.nodeNames, n.Name)
		}
	}
	c.recorder = history.ClusterRecorder{Cluster: c.clusterName, Next: p.recorder}
	return c
}

// httpClientFor returns the client for a cluster. An empty name picks a random cluster, which exercises
// misrouted requests.
func (p *clientProcess) httpClientFor(cluster string) *httpClient {
	for _, c := range p.httpClients {
		if c.clusterName == cluster {
			return c
		}
	}
	return p.httpClients[p.randIntN(len(p.httpClients))]
}

// pickNode picks the node for a request. It switches nodes frequently, like a load balancer.
func (c *httpClient) pickNode() string {
	if c.randIntN(4) == 0 && !c.isHealed() && c.activeBursts.Load() == 0 {
		c.nodeIndex.Add(1)
	}
	return c.nodeNames[int(c.nodeIndex.Load())%len(c.nodeNames)]
}

// sendWithRetries calls attempt until it gets a definite result or ctx is done. If resend is set, it discards
// the first result to simulate a lost response.
func (c *httpClient) sendWithRetries(ctx context.Context, resend bool, attempt func(node string) error) error {
	for {
		err := attempt(c.pickNode())
		isDefinite := err == nil || permanentErrorReason(err) != ""
		if isDefinite && !resend {
			return err
		}
		c.nodeIndex.Add(1)
		if isDefinite {
			resend = false
		} else if !c.sleep(ctx, httpRetryDelay) || ctx.Err() != nil {
			return &client.Error{Err: client.ErrOutcomeUnknown, Detail: err.Error()}
		}
	}
}

// sendOnce makes a single attempt, for requests that are not safe to retry.
func (c *httpClient) sendOnce(attempt func(node string) error) error {
	err := attempt(c.pickNode())
	if err == nil || permanentErrorReason(err) != "" {
		return err
	}
	c.nodeIndex.Add(1)
	return &client.Error{Err: client.ErrOutcomeUnknown, Detail: err.Error()}
}

// permanentErrorReason returns the reason for a permanent error, or "" for a retryable one.
func permanentErrorReason(err error) string {
	failed, ok := errors.AsType[*reasonError](err)
	if code := connect.CodeOf(err); !ok || code == connect.CodeUnavailable || code == connect.CodeDeadlineExceeded {
		return ""
	}
	return failed.reason
}

func isUnauthenticated(err error) bool { return permanentErrorReason(err) == "unauthenticated" }

// reasonError is an error response together with its Lockstep-Reason metadata.
type reasonError struct {
	error
	reason string
}

func (e *reasonError) Unwrap() error { return e.error }

// toClientError maps an HTTP rejection to the equivalent Go client error, which the oracles understand.
func toClientError(err error) error {
	reason := permanentErrorReason(err)
	rejection := &client.Error{Err: client.ErrInvalid, Detail: reason}
	switch code := connect.CodeOf(err); {
	case reason == "":
		return err
	case reason == "adopted":
		rejection.Err, rejection.Reason = client.ErrHeld, client.ReasonAdopted
	case reason == "revoked":
		rejection.Err, rejection.Reason = client.ErrHeld, client.ReasonRevoked
	case reason == "deadlock", reason == "wait_die":
		rejection.Err, rejection.Reason = client.ErrHeld, client.ReasonDeadlock
	case reason == "version_mismatch":
		rejection.Reason = client.ReasonValueChanged
	case reason == "timed_out", reason == "cancelled":
		rejection.Err = client.ErrTimeout
	case strings.HasPrefix(reason, "session_"):
		rejection.Err = client.ErrSessionExpired
	case code == connect.CodeAborted:
		rejection.Err = client.ErrHeld
	case code == connect.CodeNotFound:
		rejection.Err, rejection.Reason = client.ErrLost, client.ReasonNotHeld
	}
	return rejection
}

// rpcEndpoint is a method, such as "LeaseService/Acquire", on one node.
type rpcEndpoint struct{ node, method string }

// prepareRPC returns what package connect needs for one call.
func (c *httpClient) prepareRPC(ctx context.Context, to rpcEndpoint, header http.Header) (context.Context, *connect.Client, connect.Spec) {
	ctx, info := connect.NewClientContext(ctx)
	for key, values := range header {
		info.RequestHeader().SetValues(key, values)
	}
	rpcClient := connect.NewClient(connecthttp.NewTransport(c.stdlibClient, "http://"+to.node, c.encoding))
	return ctx, rpcClient, connect.Spec{Procedure: "/lockstep.v1." + to.method}
}

type rpcResponse[T any] struct {
	message *T
	header  *connect.Header
}

// postRPC sends one request without retries.
func postRPC[Out any](ctx context.Context, c *httpClient, to rpcEndpoint, header http.Header, in any) (rpcResponse[Out], error) {
	timeout := httpAttemptTimeout
	if (c.randIntN(4) == 0 || c.activeBursts.Load() > 0) && !c.isHealed() || len(c.nodeNames) == 1 {
		timeout = longHTTPAttemptTimeout
	}
	ctx, cancel := c.withTimeout(ctx, timeout)
	defer cancel()
	if !c.sendsTimeoutHeader {
		ctx = hiddenDeadlineContext{ctx}
	}
	ctx, rpcClient, spec := c.prepareRPC(ctx, to, header)
	info, _ := connect.CallInfoForClientContext(ctx)
	response := rpcResponse[Out]{new(Out), info.ResponseHeader()}
	err := rpcClient.CallUnary(ctx, spec, in, response.message)
	c.monoClock.Now() // blocks while the simulated process is paused
	if err == nil {
		return response, nil
	}
	reason := receivedReason(ctx, err)
	if reason == "" {
		c.stdlibClient.CloseIdleConnections()
	}
	return rpcResponse[Out]{}, &reasonError{err, reason}
}

// receivedReason returns the reason for a failed unary call, or "" unless a complete error response has arrived.
func receivedReason(ctx context.Context, err error) string {
	info, _ := connect.CallInfoForClientContext(ctx)
	if info.Protocol != connect.ProtocolNameConnect {
		return info.ResponseTrailer().Get("Lockstep-Reason")
	}
	// If the body is cut off, package connect guesses the code, and uses the HTTP status line as the message.
	httpInfo, _ := connecthttp.ClientInfoForContext(ctx)
	statusLine := fmt.Sprint(httpInfo.ResponseStatus(), " ", http.StatusText(httpInfo.ResponseStatus()))
	if failed, ok := errors.AsType[*connect.Error](err); !ok || failed.Message() == statusLine {
		return ""
	}
	return info.ResponseHeader().Get("Lockstep-Reason")
}

type hiddenDeadlineContext struct{ context.Context }

func (hiddenDeadlineContext) Deadline() (time.Time, bool) { return time.Time{}, false }
