package redis

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"time"
)

const (
	// usualBytes is the size of the buffers for which no principal pays. It bounds a command before the login, and maxCommand after it.
	usualBytes = 8 << 10
	maxCommand = 512 << 10
	// copies is how often the bytes of a buffer count: its words are copied, and each has a header.
	copies = 3
	// maxBatch bounds the commands of one transaction.
	maxBatch = 256
	// together is how long the rest of a long pipeline may take to be read.
	together = 100 * time.Millisecond
	// farewell is how long a connection stays after its last reply. Closing it with unread bytes would destroy that reply.
	farewell = 250 * time.Millisecond
)

// conn is the connection of one client. One goroutine serves it.
type conn struct {
	server *Server
	socket Conn
	id     int64
	// in holds the bytes that have arrived and are not executed yet. words and calls are room for what they say.
	in    []byte
	words [8][]byte
	calls []call
	out   writer
	ahead readAhead
	// leaving is set when the connection takes no further command.
	leaving bool

	// login is nil until the client has shown who it is. strange counts the commands until then, and unknown says what is missing.
	login   *login
	strange int
	unknown error
	// refused counts the wrong passwords.
	refused int
	// name is what the client calls itself, and label how listings describe it.
	name, label string
	db          int
	multi       multi
	txn         txn
	polling     polling

	// secret is that of the last request.
	secret [16]byte
	// gaveUp is the reply to the commands that have arrived together with one that found no leader. They have waited as long.
	// behind is set if the last read may have left some of them, and gaveUpAt is the time of the first read after the reply.
	gaveUp   error
	behind   bool
	gaveUpAt time.Time
	debt
}

func newConn(s *Server, socket Conn, id int64) *conn {
	c := &conn{server: s, socket: socket, id: id, in: make([]byte, 0, usualBytes), out: writer{to: socket}, ahead: readAhead{from: socket}}
	c.txn.conn = c
	c.setName("")
	_, _ = rand.Read(c.secret[:]) // it never fails
	return c
}

func (c *conn) serve() {
	c.greet()
	for c.goesOn() && c.read() {
		rest := c.executeAll(c.in)
		c.keep(rest)
		c.out.flush()
		c.settle()
	}
}

func (c *conn) goesOn() bool {
	return !c.leaving && c.out.failed == nil && c.server.running.Err() == nil && (c.login == nil || !c.login.own.Ended())
}

// interrupt ends the wait for the next command. Any goroutine may call it.
func (c *conn) interrupt() { _ = c.socket.SetReadDeadline(time.Unix(1, 0)) }

// leave ends the connection with an error.
func (c *conn) leave(why error) {
	c.out.reply(failure(why))
	c.leaving = true
}

func (c *conn) close() {
	c.out.flush()
	if c.leaving && (len(c.in) > 0 || c.login == nil) && c.socket.SetReadDeadline(c.server.clocks.Mono.Now().Add(farewell)) == nil {
		_, _ = io.CopyN(io.Discard, &c.ahead, 32*maxCommand)
	}
	c.logOut()
	_ = c.socket.Close()
}

func (c *conn) read() bool {
	if c.gaveUp != nil && c.gaveUpAt.IsZero() {
		c.gaveUpAt = c.server.clocks.Mono.Now()
	}
	n, _ := c.ahead.Read(c.in[len(c.in):cap(c.in)]) // an error comes again
	if c.gaveUp != nil && (!c.behind && len(c.in) == 0 || c.server.clocks.Mono.Since(c.gaveUpAt) > together) {
		c.gaveUp, c.gaveUpAt = nil, time.Time{}
	}
	c.in, c.behind = c.in[:len(c.in)+n], len(c.in)+n == cap(c.in)
	c.work += workOfRead + workOfByte*time.Duration(len(c.in)) // the beginning of a command is parsed again
	return n > 0
}

// keep moves the beginning of a command to a buffer with room for more.
func (c *conn) keep(rest []byte) {
	size := cap(c.in)
	switch {
	case len(rest) == 0:
		size = usualBytes
	case len(rest) < size || !c.goesOn():
	case c.login == nil:
		c.leave(errors.New("ERR Protocol error: a command is too long for a client that has not logged in"))
	case size == maxCommand:
		c.leave(fmt.Errorf("ERR Protocol error: a command has more than %d bytes: %s", maxCommand, onlyLocks))
	default:
		size *= 4
	}
	if size != cap(c.in) && c.hold(copies*(size-cap(c.in))) {
		c.in = make([]byte, 0, size)
	}
	c.in = append(c.in[:0], rest...)
}

// executeAll executes the complete commands, and returns the bytes behind them.
func (c *conn) executeAll(in []byte) (rest []byte) {
	for more := true; more && c.goesOn(); {
		calls := c.calls[:0]
		var wrong error
		for most := c.work + littleWork; more && len(calls) < maxBatch && c.work < most; {
			var args []string
			args, in, more, wrong = c.parse(in)
			if len(args) > 0 {
				calls = append(calls, callOf(args))
			}
		}
		for todo := calls; len(todo) > 0 && c.goesOn(); {
			todo = todo[c.execute(todo):]
			c.settle()
		}
		c.settle() // for empty lines
		c.calls = emptied(calls)
		if wrong != nil && c.goesOn() {
			c.leave(wrong)
		}
	}
	return in
}

// execute replies to at least one of the first calls, and returns to how many.
func (c *conn) execute(calls []call) int {
	first := calls[0]
	switch {
	case c.login == nil && !c.toleratesStranger(first):
	case c.multi.open && !first.atOnce:
		c.out.reply(c.enqueue(first))
	case first.onConn != nil:
		first.onConn(c, first.args)
	default:
		n := 1
		for n < len(calls) && calls[n].onKeys != nil {
			n++
		}
		c.pipeline(calls[:n])
		return n
	}
	return 1
}

// hold charges the principal for more bytes, or gives some back. It ends the connection if the principal has too many.
func (c *conn) hold(bytes int) bool {
	err := c.login.hold(bytes)
	if err != nil {
		c.leave(err)
	}
	return err == nil
}
