//go:build unix

package agent

import (
	"time"

	"lockstep/chaos/fault"
	"lockstep/internal/clientapi"
	"lockstep/linearizability/history"
	"lockstep/transport"
	"lockstep/transport/clocks/system"
)

// Prefixes for agent output lines.
const (
	LinePrefixEvent   = 'E'
	LinePrefixRequest = 'S'
)

// Config configures an agent. It is sent as the first line of input.
type Config struct {
	// Plan is the plan text. Client is this process's name in the plan, and Number is its zero-based index.
	Plan         string `json:"plan"`
	Client       string `json:"client"`
	ClientNumber uint64 `json:"client_number"`
	// StartTime is when the run began, as read by system.SharedMonotonicTime.
	StartTime time.Duration `json:"start_time"`
	// Incarnation starts at 1 and increases with each restart. Healed is true after the safety phase.
	Incarnation int  `json:"incarnation"`
	Healed      bool `json:"healed,omitzero"`
	// Nodes and Redis map node names to their main and Redis addresses. From is the local source address.
	Nodes   map[string]string `json:"nodes"`
	Redis   map[string]string `json:"redis"`
	Cluster string            `json:"cluster"`
	From    string            `json:"from"`
	// Transport is used for outgoing connections.
	Transport transport.Name `json:"transport"`
	// Dir is the root of the cluster's localcluster.DirLayout.
	Dir string `json:"dir"`
}

// Request is a message from an agent to its parent. ID matches it with a Response, if one is expected.
// Exactly one other field is set.
type Request struct {
	ID uint64 `json:"id,omitzero"`
	// PublishSession stores a worker's session. The parent acknowledges it.
	PublishSession *PublishedSession `json:"publish_session,omitempty"`
	// FindSession looks up a worker's session.
	FindSession string `json:"find_session,omitzero"`
	// ResourceWrite requests a write to a guarded resource. Still reports that the grant was still valid after the
	// Act with the same ID. The parent does not respond to Still.
	ResourceWrite *history.ResourceWrite `json:"resource_write,omitempty"`
	StillValid    bool                   `json:"still_valid,omitzero"`
	// Done reports that the agent has finished its steps and is exiting.
	Done bool `json:"done,omitzero"`
}

// PublishedSession is a session that a worker has published.
type PublishedSession struct {
	Worker     string                      `json:"worker"`
	Credential clientapi.SessionCredential `json:"credential"`
}

// ParentMessage is a message from the parent to an agent.
type ParentMessage struct {
	// Response is the reply to an earlier Request.
	Response *Response `json:"response,omitempty"`
	// Order is an instruction from the nemesis.
	Order *fault.ClientCommand `json:"order,omitempty"`
	// Healed signals the end of the safety phase. Stop requests a graceful shutdown.
	Healed bool `json:"healed,omitzero"`
	Stop   bool `json:"stop,omitzero"`
}

// Response is the reply to the Request with the same ID.
type Response struct {
	ID         uint64                      `json:"id"`
	Found      bool                        `json:"found,omitzero"`
	Credential clientapi.SessionCredential `json:"credential,omitzero"`
}

// Each incarnation gets a separate range of operation and call numbers, so that they are unique across
// processes.
const (
	incarnationShift = 32
	clientIndexShift = incarnationShift + 12
)

// InitialOpCounter returns the initial value of the incarnation's operation counter.
func (b Config) InitialOpCounter() uint64 {
	return (b.ClientNumber+1)<<clientIndexShift | uint64(b.Incarnation)<<incarnationShift
}

// elapsed returns the true time since the run began.
func (b Config) elapsed() time.Duration { return system.SharedMonotonicTime() - b.StartTime }
