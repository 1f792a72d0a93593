package redis

import (
	"fmt"
	"io"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// The leader may let the attempt of a poller stand in line for a moment: see nodes/serve/key_lines.go. That must not delay other
// commands of the connection, and a client that dies meanwhile must not get the lock.

// polling is what a connection knows about the habits of its client.
type polling struct {
	// path is the last key that the client has found taken.
	path string
	// shared is set once the client has sent a command before it had the reply to an attempt.
	shared bool
}

// attempts reports whether the last run takes one free key, and does nothing else.
func (t *txn) attempts() bool {
	return len(t.keys) == 1 && t.keys[0].action == put && t.keys[0].was.token == 0
}

// attempt is ask for the request of a transaction that attempts.
func (c *conn) attempt(f *lockstepv1.ClientFrame, alone bool, deadline time.Time) (*lockstepv1.NodeFrame, error) {
	m, path := f.GetChangeKeys(), c.txn.keys[0].path
	m.Polls = alone && c.polling.path == path && !c.polling.shared
	if m.Polls {
		c.ahead.begin()
	}
	answer, err := c.ask(f, true /* changes */, deadline)
	keys := answer.GetKeys()
	if err == nil && !keys.GetChanged() {
		c.polling.path = path
	}
	if !m.Polls || !c.ahead.ready() {
		return answer, err
	}
	c.polling.shared = true
	if len(c.ahead.read) > 0 || !c.goesOn() || !keys.GetChanged() || !keys.GetKeys()[0].GetMade() {
		return answer, err
	}
	c.txn.keys[0] = key{path: path, was: stateOf(keys.GetKeys()[0]), action: remove}
	_, _ = c.ask(c.txn.request(true), true /* changes */, deadline) // otherwise the key ends at its time
	return nil, fmt.Errorf("%w: the connection ends", errInDoubt)
}

// lookout reads from a connection, also while a command runs.
type lookout struct {
	from io.Reader
	room []byte
	// arrived is not nil while a read is in progress. read holds the bytes that Read has not returned yet.
	arrived chan []byte
	read    []byte
}

// begin starts a read, unless the last one is not used up.
func (l *lookout) begin() {
	if l.arrived != nil || len(l.read) > 0 {
		return
	}
	if l.room == nil {
		l.room = make([]byte, 1024)
	}
	arrived := make(chan []byte, 1)
	l.arrived = arrived
	go func() {
		n, _ := l.from.Read(l.room) // an error comes again
		arrived <- l.room[:n]
	}()
}

// ready reports whether that read has ended. If it has no bytes, so has the connection.
func (l *lookout) ready() bool {
	select {
	case l.read = <-l.arrived:
		l.arrived = nil
	default:
	}
	return l.arrived == nil
}

func (l *lookout) Read(p []byte) (int, error) {
	if l.arrived != nil {
		l.read, l.arrived = <-l.arrived, nil
	}
	if len(l.read) == 0 {
		return l.from.Read(p)
	}
	n := copy(p, l.read)
	l.read = l.read[n:]
	return n, nil
}
