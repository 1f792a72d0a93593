package workload

import (
	"context"
	"errors"
	"maps"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"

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
	encoding connect.ClientOption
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
	protocol, binaryEncoding := "http/1.1", connect.WithGRPCWeb()
	if p.randIntN(2) == 0 {
		protocol, binaryEncoding = "h2", connect.WithGRPC()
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
		clientProcess: p, nodeNames: p.nodeNames, stdlibClient: &http.Client{Transport: httpTransport}, encoding: connect.WithProtoJSON(),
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
	connectErr, ok := errors.AsType[*connect.Error](err)
	if !ok || connectErr.Code() == connect.CodeUnavailable || connectErr.Code() == connect.CodeDeadlineExceeded {
		return ""
	}
	return connectErr.Meta().Get("Lockstep-Reason")
}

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

func methodURL(node, method string) string { return "http://" + node + "/lockstep.v1." + method }

// postRPC sends one request without retries.
func postRPC[Out, In any](ctx context.Context, c *httpClient, url string, header http.Header, in *In) (*connect.Response[Out], error) {
	timeout := httpAttemptTimeout
	if (c.randIntN(4) == 0 || c.activeBursts.Load() > 0) && !c.isHealed() || len(c.nodeNames) == 1 {
		timeout = longHTTPAttemptTimeout
	}
	ctx, cancel := c.withTimeout(ctx, timeout)
	defer cancel()
	if !c.sendsTimeoutHeader {
		ctx = hiddenDeadlineContext{ctx}
	}
	request := connect.NewRequest(in)
	maps.Copy(request.Header(), header)
	response, err := connect.NewClient[In, Out](c.stdlibClient, url, c.encoding).CallUnary(ctx, request)
	c.monoClock.Now() // blocks while the simulated process is paused
	if err != nil && !connect.IsWireError(err) {
		c.stdlibClient.CloseIdleConnections()
	}
	return response, err
}

type hiddenDeadlineContext struct{ context.Context }

func (hiddenDeadlineContext) Deadline() (time.Time, bool) { return time.Time{}, false }
