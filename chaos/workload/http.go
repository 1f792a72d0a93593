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
	// attemptTimeout is the timeout for most HTTP requests. When it expires, the caller retries on the next node.
	attemptTimeout = 2 * time.Second
	// longAttemptTimeout is the timeout for the remaining HTTP requests. It tests that gateways keep a waiting lease in the queue.
	longAttemptTimeout = 12 * time.Second
	// attemptPause is the time between two attempts.
	attemptPause = 100 * time.Millisecond
	// firstHTTPCall keeps HTTP call numbers from colliding with the Go client's.
	firstHTTPCall = 1 << 47
)

// httpClient calls one cluster's HTTP API, following docs/clients/http.md.
type httpClient struct {
	*process
	// cluster is empty outside a federation. nodes and record are limited to that cluster.
	cluster string
	nodes   []string
	record  history.Recorder
	carrier *http.Client
	// encoding selects JSON, gRPC or gRPC-Web.
	encoding connect.ClientOption
	// tellsTimeouts sends the timeout in a request header. Otherwise the caller just disconnects.
	tellsTimeouts bool
	// next selects the node for the next request.
	next atomic.Int64
	// rushes counts the GatewayBurst steps in progress. While it is nonzero, requests use longAttemptTimeout and
	// go to the same node until that node fails.
	rushes atomic.Int32
	// newest is the ID of the most recently opened session.
	newest atomic.Uint64
}

// newHTTPClient creates a client with a random protocol. Its connections are closed when life is done.
func (p *process) newHTTPClient(life context.Context, cluster int) *httpClient {
	protocol, binary := "http/1.1", connect.WithGRPCWeb()
	if p.draw(2) == 0 {
		protocol, binary = "h2", connect.WithGRPC()
	}
	carrier := &http.Transport{
		Protocols: new(http.Protocols), HTTP2: &http.HTTP2Config{SendPingTimeout: attemptTimeout, PingTimeout: 2 * attemptTimeout},
		DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
			ctx, cancel := p.within(ctx, attemptTimeout)
			defer cancel()
			conn, err := p.deps.HTTP(ctx, strings.TrimSuffix(address, ":80"), protocol)
			if err == nil {
				context.AfterFunc(life, func() { _ = conn.Close() })
			}
			return conn, err
		},
	}
	carrier.Protocols.SetHTTP1(protocol != "h2")
	carrier.Protocols.SetUnencryptedHTTP2(protocol == "h2") // Deps.HTTP handles TLS
	c := &httpClient{process: p, nodes: p.nodes, carrier: &http.Client{Transport: carrier}, encoding: connect.WithProtoJSON()}
	if p.draw(3) == 0 {
		c.encoding, c.tellsTimeouts = binary, true
	}
	if s := p.cfg.Plan.Settings; s.Federated() {
		c.cluster, c.nodes = plan.ClusterName(cluster), nil
		for _, n := range s.ClusterNodes(cluster) {
			c.nodes = append(c.nodes, n.Name)
		}
	}
	c.record = history.ClusterRecorder{Cluster: c.cluster, Next: p.record}
	return c
}

// httpIn returns the client for a cluster. An empty name picks a random cluster, which exercises
// misrouted requests.
func (p *process) httpIn(cluster string) *httpClient {
	for _, c := range p.http {
		if c.cluster == cluster {
			return c
		}
	}
	return p.http[p.draw(len(p.http))]
}

// node picks the node for a request. It switches nodes frequently, like a load balancer.
func (c *httpClient) node() string {
	if c.draw(4) == 0 && !c.healed() && c.rushes.Load() == 0 {
		c.next.Add(1)
	}
	return c.nodes[int(c.next.Load())%len(c.nodes)]
}

// retry calls attempt until it gets a definite result or ctx is done. If repeats is set, it discards
// the first result to simulate a lost response.
func (c *httpClient) retry(ctx context.Context, repeats bool, attempt func(node string) error) error {
	for {
		err := attempt(c.node())
		decided := err == nil || reasonOf(err) != ""
		if decided && !repeats {
			return err
		}
		c.next.Add(1)
		if decided {
			repeats = false
		} else if !c.sleep(ctx, attemptPause) || ctx.Err() != nil {
			return &client.Error{Err: client.ErrOutcomeUnknown, Detail: err.Error()}
		}
	}
}

// once makes a single attempt, for requests that are not safe to retry.
func (c *httpClient) once(attempt func(node string) error) error {
	err := attempt(c.node())
	if err == nil || reasonOf(err) != "" {
		return err
	}
	c.next.Add(1)
	return &client.Error{Err: client.ErrOutcomeUnknown, Detail: err.Error()}
}

// reasonOf returns the reason for a permanent error, or "" for a retryable one.
func reasonOf(err error) string {
	failed, is := errors.AsType[*connect.Error](err)
	if !is || failed.Code() == connect.CodeUnavailable || failed.Code() == connect.CodeDeadlineExceeded {
		return ""
	}
	return failed.Meta().Get("Lockstep-Reason")
}

// clientError maps an HTTP rejection to the equivalent Go client error, which the oracles understand.
func clientError(err error) error {
	reason := reasonOf(err)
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

func urlOf(node, method string) string { return "http://" + node + "/lockstep.v1." + method }

// post sends one request without retries.
func post[Out, In any](ctx context.Context, c *httpClient, url string, header http.Header, in *In) (*connect.Response[Out], error) {
	timeout := attemptTimeout
	if (c.draw(4) == 0 || c.rushes.Load() > 0) && !c.healed() || len(c.nodes) == 1 {
		timeout = longAttemptTimeout
	}
	ctx, cancel := c.within(ctx, timeout)
	defer cancel()
	if !c.tellsTimeouts {
		ctx = hiddenDeadline{ctx}
	}
	request := connect.NewRequest(in)
	maps.Copy(request.Header(), header)
	response, err := connect.NewClient[In, Out](c.carrier, url, c.encoding).CallUnary(ctx, request)
	c.mono.Now() // blocks while the simulated process is paused
	if err != nil && !connect.IsWireError(err) {
		c.carrier.CloseIdleConnections()
	}
	return response, err
}

// hiddenDeadline wraps a context to hide its deadline.
type hiddenDeadline struct{ context.Context }

func (hiddenDeadline) Deadline() (time.Time, bool) { return time.Time{}, false }
