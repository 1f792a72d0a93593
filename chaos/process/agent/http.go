//go:build unix

package agent

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/client"
	"lockstep/internal/launch"
	"lockstep/linearizability/history"
)

const (
	// attemptTimeout bounds one HTTP request. A caller that waits longer disconnects, and repeats its request at the next node.
	attemptTimeout = 2 * time.Second
	// attemptPause is the time between two attempts.
	attemptPause = 50 * time.Millisecond
)

// caller sends JSON to the HTTP API of the nodes, as docs/http.md describes it. It shares no code with the gateway.
type caller struct {
	agent *agent
	clock clockwork.Clock
	http  *http.Client
	nodes []string
	// requests counts the requests. Each goes to the next node.
	requests atomic.Uint64
}

func (a *agent) newCaller(clock clockwork.Clock) (*caller, error) {
	own, err := launch.Layout{Root: a.begin.Dir}.Credentials()
	if err != nil {
		return nil, err
	}
	from, err := net.ResolveTCPAddr("tcp", a.begin.From) // the relay knows a process by this address
	if err != nil {
		return nil, err
	}
	protocol := []string{"http/1.1", "h2"}[(a.plan.Seed+a.begin.Number/2+uint64(a.begin.Incarnation))%2]
	carrier := &http.Transport{
		DialContext: (&net.Dialer{LocalAddr: from}).DialContext, TLSClientConfig: own.ClientTLS(protocol), ForceAttemptHTTP2: protocol == "h2",
	}
	return &caller{agent: a, clock: clock, http: &http.Client{Transport: carrier}, nodes: slices.Sorted(maps.Keys(a.begin.Nodes))}, nil
}

// object is a JSON object.
type object = map[string]any

// call repeats a request until it is decided or ctx ends, and returns when it sent the last attempt. It records the command that the
// log may have from now on.
func (c *caller) call(ctx context.Context, method string, command history.Command, request object, answer any) (time.Time, error) {
	record := history.Request{Client: c.agent.begin.Client, Call: c.agent.ops.Add(1), Command: command}
	for {
		record.Attempt++
		record.Node = c.nodes[c.requests.Add(1)%uint64(len(c.nodes))]
		c.agent.output.Record(record)
		sent := c.clock.Now()
		err := c.post(ctx, "https://"+c.agent.begin.Nodes[record.Node]+"/lockstep.v1.LeaseService/"+method, request, answer)
		if _, refused := errors.AsType[*client.Error](err); refused || err == nil {
			return sent, err
		}
		c.http.CloseIdleConnections()
		select {
		case <-c.clock.After(attemptPause):
		case <-ctx.Done():
			return sent, &client.Error{Err: client.ErrOutcomeUnknown, Cause: err}
		}
	}
}

// post makes one attempt. A refusal is a *client.Error.
func (c *caller) post(ctx context.Context, url string, request object, answer any) error {
	ctx, cancel := clockwork.WithTimeout(ctx, c.clock, attemptTimeout)
	defer cancel()
	body, _ := json.Marshal(request) // it has only strings and numbers
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(body))
	if err != nil {
		return err
	}
	r.Header.Set("Content-Type", "application/json")
	response, err := c.http.Do(r)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	body, err = io.ReadAll(response.Body)
	if err != nil {
		return err
	}
	if response.StatusCode == http.StatusOK {
		return json.Unmarshal(body, answer)
	}
	reason := response.Header.Get("Lockstep-Reason")
	if response.StatusCode == http.StatusServiceUnavailable {
		return fmt.Errorf("%s: %s", reason, body)
	}
	refusal, judged := refusals[reason]
	if !judged {
		refusal.Err = client.ErrInvalid
	}
	refusal.Detail = response.Status + ", " + reason
	return &refusal
}

// refusals has the reasons that the oracles compare with the log.
var refusals = map[string]client.Error{
	"held":          {Err: client.ErrHeld},
	"revoked":       {Err: client.ErrHeld, Reason: client.ReasonRevoked},
	"version":       {Err: client.ErrInvalid, Reason: client.ReasonValueChanged},
	"timed_out":     {Err: client.ErrTimeout},
	"cancelled":     {Err: client.ErrTimeout},
	"lease_ended":   {Err: client.ErrLost, Reason: client.ReasonNotHeld},
	"lease_unknown": {Err: client.ErrLost, Reason: client.ReasonNotHeld},
	"not_holder":    {Err: client.ErrLost, Reason: client.ReasonNotHeld},
}
