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
	// PlanText is the plan. ClientName is this process's name in it, and ClientIndex is its zero-based
	// index.
	PlanText    string `json:"plan"`
	ClientName  string `json:"client"`
	ClientIndex uint64 `json:"client_index"`
	// StartTime is when the run began, as read by system.SharedMonotonicTime.
	StartTime time.Duration `json:"start_time"`
	// Incarnation starts at 1 and increases with each restart. FaultsHealed is true after the safety
	// phase.
	Incarnation  int  `json:"incarnation"`
	FaultsHealed bool `json:"healed,omitzero"`
	// NodeAddrs and RedisAddrs are keyed by node name. SourceAddr is the local address to dial from.
	NodeAddrs   map[string]string `json:"nodes"`
	RedisAddrs  map[string]string `json:"redis"`
	ClusterName string            `json:"cluster"`
	SourceAddr  string            `json:"source_addr"`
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
	// ResourceWrite requests a write to a guarded resource. GrantStillValid reports that the grant was
	// still valid after the write with the same ID, and gets no response.
	ResourceWrite   *history.ResourceWrite `json:"resource_write,omitempty"`
	GrantStillValid bool                   `json:"still_valid,omitzero"`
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
	// Command is an instruction from the nemesis.
	Command *fault.ClientCommand `json:"command,omitempty"`
	// FaultsHealed signals the end of the safety phase. Stop requests a graceful shutdown.
	FaultsHealed bool `json:"healed,omitzero"`
	Stop         bool `json:"stop,omitzero"`
}

// Response is the reply to the Request with the same ID.
type Response struct {
	ID           uint64                      `json:"id"`
	SessionFound bool                        `json:"found,omitzero"`
	Credential   clientapi.SessionCredential `json:"credential,omitzero"`
}

// Each incarnation gets a separate range of operation and call numbers, so that they are unique across
// processes.
const (
	incarnationShift = 32
	clientIndexShift = incarnationShift + 12
)

// InitialOpCounter returns the initial value of the incarnation's operation counter.
func (c Config) InitialOpCounter() uint64 {
	return (c.ClientIndex+1)<<clientIndexShift | uint64(c.Incarnation)<<incarnationShift
}

// elapsed returns the true time since the run began.
func (c Config) elapsed() time.Duration { return system.SharedMonotonicTime() - c.StartTime }
