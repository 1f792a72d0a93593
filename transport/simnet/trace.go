package simnet

import (
	"fmt"
	"strings"
	"time"
)

// EventKind describes what happened to a packet, which is either a datagram or a TCP segment.
type EventKind uint8

const (
	// EventSent means that a host sent the packet.
	EventSent EventKind = iota
	// EventArrived means that the packet was delivered.
	EventArrived
	// EventLost means that the packet was randomly dropped. TCP retransmits it.
	EventLost
	// EventReordered means that the packet was delayed so that later ones could overtake it.
	EventReordered
	// EventDuplicated means that the packet was delivered twice.
	EventDuplicated
	// EventBlocked means that the packet was blocked by CutLink. TCP retransmits it after RestoreLink.
	EventBlocked
	// EventBuffered means that the packet was buffered for a paused host.
	EventBuffered
	// EventDropped means that the packet was permanently discarded because a buffer was full or
	// either end was gone.
	EventDropped
	// EventConnReset means that the packet triggered a connection reset.
	EventConnReset

	numEventKinds
)

var eventNames = [numEventKinds]string{
	"sent", "arrived", "lost", "reordered", "duplicated", "stopped", "waited", "dropped", "broke",
}

// String returns the event kind's name.
func (k EventKind) String() string { return eventNames[k] }

// Event is one event in a network's trace.
type Event struct {
	// Time is the time since the network was created.
	Time time.Duration
	Kind EventKind
	// FromHost and ToHost are the names of hosts.
	FromHost, ToHost string
	// ConnID identifies the connection. It is zero for datagrams.
	ConnID uint64
	// Bytes is the size of the datagram or segment.
	Bytes int
}

// String returns the event as one line.
func (e Event) String() string {
	return fmt.Sprintf("%v %s>%s #%d %v %d", e.Time, e.FromHost, e.ToHost, e.ConnID, e.Kind, e.Bytes)
}

// EventCounts counts the events of each kind.
type EventCounts [numEventKinds]uint64

// String lists the kinds of events that have happened, with their counts.
func (c EventCounts) String() string {
	var words []string
	for kind, count := range c {
		if count > 0 {
			words = append(words, fmt.Sprintf("%v %d", EventKind(kind), count))
		}
	}
	return strings.Join(words, ", ")
}
