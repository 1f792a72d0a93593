package tracing

import "fmt"

// Event is something that happens to a log entry in a node. Leader and follower share one list,
// because a node is one or the other for each entry.
type Event uint8

const (
	// Arrived: the entry's first command reached the leader's proposer.
	Arrived Event = 1
	// Closed: the leader closed the batch and stamped it, and is about to hand it to Raft.
	Closed Event = 2
	// Received: a follower received the request that carries the entry.
	Received Event = 3
	// Writing: this node is about to write the entry to its log.
	Writing Event = 4
	// Written: the entry is durable on this node. A leader sends the entry meanwhile, so this may be before or after Agreed.
	Written Event = 5
	// Answering: a follower is about to answer the request.
	Answering Event = 6
	// Sending: the leader is about to send the entry to the first follower.
	Sending Event = 7
	// Agreed: the first follower's reply has reached the leader. In a cluster of three, this
	// completes a majority, together with Written.
	Agreed Event = 8
	// Applying: this node is about to apply the entry.
	Applying Event = 9
	// Applied: this node has applied the entry.
	Applied Event = 10
	// Decided: the leader's proposer has the results and is about to report them.
	Decided Event = 11
)

// Events is the number of events.
const Events = int(Decided)

var names = [Events]string{
	"arrived", "closed", "received", "writing", "written", "answering", "sending", "agreed", "applying", "applied", "decided",
}

// String returns the event's name in lower case.
func (e Event) String() string {
	if e < 1 || int(e) > Events {
		return fmt.Sprintf("event %d", uint8(e))
	}
	return names[e-1]
}

// ParseEvent is the inverse of String.
func ParseEvent(name string) (Event, bool) {
	for i, n := range names {
		if n == name {
			return Event(i + 1), true
		}
	}
	return 0, false
}
