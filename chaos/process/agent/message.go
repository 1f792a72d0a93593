//go:build unix

package agent

import (
	"time"

	"lockstep/chaos/fault"
	"lockstep/internal/clienthooks"
	"lockstep/linearizability/history"
	"lockstep/transport"
	"lockstep/transport/clocks/system"
)

// First letters of an agent's output lines.
const (
	LetterEvent = 'E'
	LetterSay   = 'S'
)

// Begin is the first input line of an agent. It describes the process.
type Begin struct {
	// Plan is the text of the run's plan. Client is the name of this process in it, and Number its
	// index from 0.
	Plan   string `json:"plan"`
	Client string `json:"client"`
	Number uint64 `json:"number"`
	// Began is when the run began, as read by system.Common.
	Began time.Duration `json:"began"`
	// Incarnation counts the processes of that name from 1. Healed means that the safety phase is over.
	Incarnation int  `json:"incarnation"`
	Healed      bool `json:"healed,omitzero"`
	// Nodes are the addresses of all nodes, and Redis those of their Redis ports. From is the address to send from.
	Nodes   map[string]string `json:"nodes"`
	Redis   map[string]string `json:"redis"`
	Cluster string            `json:"cluster"`
	From    string            `json:"from"`
	// Transport is the one with which the process dials.
	Transport transport.Name `json:"transport"`
	// Dir is the directory of the cluster, as package localcluster lays it out.
	Dir string `json:"dir"`
}

// Request is a call or notice of an agent. Calls have an ID, which the response repeats. Exactly
// one of the other fields is set.
type Request struct {
	ID uint64 `json:"id,omitzero"`
	// Publish publishes a worker's session. It is answered.
	Publish *Session `json:"publish,omitempty"`
	// Find asks for a worker's session.
	Find string `json:"find,omitzero"`
	// Act asks the guarded resource to accept a write. Still reports, without a response, that the
	// grant of the Act with this ID was still valid after the decision.
	Act   *history.Act `json:"act,omitempty"`
	Still bool         `json:"still,omitzero"`
	// Done reports that all steps are done and the process ends.
	Done bool `json:"done,omitzero"`
}

// Session is a session that a worker has published.
type Session struct {
	Worker     string                 `json:"worker"`
	Credential clienthooks.Credential `json:"credential"`
}

// Message is a message to an agent.
type Message struct {
	// Response answers the call with its ID.
	Response *Response `json:"answer,omitempty"`
	// Order is an order of the nemesis.
	Order *fault.Order `json:"order,omitempty"`
	// Healed means that the safety phase is over. Stop tells the agent to end cleanly.
	Healed bool `json:"healed,omitzero"`
	Stop   bool `json:"stop,omitzero"`
}

// Response answers the Request with its ID.
type Response struct {
	ID         uint64                 `json:"id"`
	Found      bool                   `json:"found,omitzero"`
	Credential clienthooks.Credential `json:"credential,omitzero"`
}

// Numbers of operations and calls must be unique across processes, so each incarnation has its own
// range.
const (
	bitsOfIncarnation = 32
	bitsOfNumber      = bitsOfIncarnation + 12
)

// FirstOp returns the number before the first operation of the incarnation.
func (b Begin) FirstOp() uint64 {
	return (b.Number+1)<<bitsOfNumber | uint64(b.Incarnation)<<bitsOfIncarnation
}

// now returns the true time since the run began.
func (b Begin) now() time.Duration { return system.Common() - b.Began }
