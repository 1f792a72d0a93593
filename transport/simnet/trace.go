package simnet

import (
	"fmt"
	"strings"
	"time"
)

// EventKind is a kind of event. It happens to a datagram, or to a segment, which is the data of one write to a TCP socket.
type EventKind uint8

const (
	// Sent means that a host sent it.
	Sent EventKind = iota
	// Arrived means that the process at the other end received it.
	Arrived
	// Lost means that it was lost by chance. TCP then sends it again.
	Lost
	// Reordered means that it was delayed so that others could overtake it.
	Reordered
	// Duplicated means that it arrives twice.
	Duplicated
	// Stopped means that a cut stopped it. TCP sends it again after the Join.
	Stopped
	// Waited means that it waited in the socket of a paused host.
	Waited
	// Dropped means that it never arrives: its sender could not send it again, a queue or a socket
	// was full, or no process was there to receive it.
	Dropped
	// Broke means that it broke its connection.
	Broke

	eventKinds
)

var eventNames = [eventKinds]string{
	"sent", "arrived", "lost", "reordered", "duplicated", "stopped", "waited", "dropped", "broke",
}

// String returns one or two words.
func (w EventKind) String() string { return eventNames[w] }

// Event is one event in a network's trace.
type Event struct {
	// At is the time since the network was created.
	At   time.Duration
	Kind EventKind
	// From and To are the names of hosts.
	From, To string
	// Flow identifies the connection. It is zero for datagrams.
	Flow uint64
	// Bytes is the size of the datagram or segment.
	Bytes int
}

// String returns the event as one line.
func (h Event) String() string {
	return fmt.Sprintf("%v %s>%s #%d %v %d", h.At, h.From, h.To, h.Flow, h.Kind, h.Bytes)
}

// Tally counts the events of each kind.
type Tally [eventKinds]uint64

// String lists the kinds of events that have happened, with their counts.
func (t Tally) String() string {
	var words []string
	for what, times := range t {
		if times > 0 {
			words = append(words, fmt.Sprintf("%v %d", EventKind(what), times))
		}
	}
	return strings.Join(words, ", ")
}
