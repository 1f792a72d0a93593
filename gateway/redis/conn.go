package redis

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/tidwall/redcon"
)

const (
	// usualBytes is the size of the buffers for which no principal pays. It bounds a command before the login, and maxCommand after it.
	usualBytes = 8 << 10
	maxCommand = 512 << 10
	// maxArguments bounds the words of a command, and maxBatch the commands of one transaction.
	maxArguments = 1024
	maxBatch     = 256
	// farewell is how long a connection stays after its last reply. Closing it with unread bytes would destroy that reply.
	farewell = 250 * time.Millisecond
)

// About how long the node works for a connection. It counts towards the principal's share when it reaches workAtOnce. A request to
// the leader counts towards the principal's quota instead, and so pays for workOfRequest.
const (
	workOfRead, workOfCommand, workOfByte, workOfStep = 2 * time.Microsecond, 500 * time.Nanosecond, 5 * time.Nanosecond, 30 * time.Nanosecond
	workOfRequest, workAtOnce                         = 100 * time.Microsecond, time.Millisecond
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
	ahead lookout
	// leaving is set when the connection takes no further command.
	leaving bool

	// login is nil until the client has shown who it is. strange counts the commands until then, and unknown says what is missing.
	login   *login
	strange int
	unknown error
	// name is what the client calls itself, and label how listings describe it.
	name, label string
	db          int
	multi       multi
	txn         txn
	polling     polling

	// secret is that of the last request.
	secret [16]byte
	// gaveUp is the reply to the commands that have arrived together with one that found no leader. They have waited as long.
	gaveUp error
	// work is not charged yet.
	work time.Duration
}

func newConn(s *Server, socket Conn, id int64) *conn {
	c := &conn{server: s, socket: socket, id: id, in: make([]byte, 0, usualBytes), out: writer{to: socket}, ahead: lookout{from: socket}}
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
		c.pay(c.out.work())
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
	if c.leaving && len(c.in) > 0 && c.socket.SetReadDeadline(c.server.clocks.Mono.Now().Add(farewell)) == nil {
		_, _ = io.CopyN(io.Discard, &c.ahead, 32*maxCommand)
	}
	c.logOut()
	_ = c.socket.Close()
}

func (c *conn) read() bool {
	n, _ := c.ahead.Read(c.in[len(c.in):cap(c.in)]) // an error comes again
	c.in, c.gaveUp = c.in[:len(c.in)+n], nil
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
	if size != cap(c.in) && c.hold(size-cap(c.in)) {
		c.in = make([]byte, 0, size)
	}
	c.in = append(c.in[:0], rest...)
}

// executeAll executes the complete commands, and returns the bytes behind them.
func (c *conn) executeAll(in []byte) (rest []byte) {
	for more := true; more && c.goesOn(); {
		calls := c.calls[:0]
		var wrong error
		for more && len(calls) < maxBatch {
			var args []string
			if args, in, more, wrong = c.parse(in); len(args) > 0 {
				calls = append(calls, callOf(args))
			}
		}
		for todo := calls; len(todo) > 0 && c.goesOn(); {
			todo = todo[c.execute(todo):]
		}
		if c.calls = emptied(calls); wrong != nil && c.goesOn() {
			c.leave(fmt.Errorf("ERR %w", wrong))
		}
	}
	return in
}

// parse returns the first command, if that is complete.
func (c *conn) parse(in []byte) (args []string, rest []byte, complete bool, err error) {
	if len(in) == 0 {
		return nil, in, false, nil
	}
	complete, words, rest, err := nextCommand(in, c.words[:])
	defer clear(c.words[:])
	if len(words) > maxArguments {
		err = fmt.Errorf("Protocol error: a command has more than %d arguments: %s", maxArguments, onlyLocks) //nolint:staticcheck // as Redis
	}
	if !complete || err != nil {
		return nil, in, false, err
	}
	c.work += workOfCommand
	var all strings.Builder // one allocation for all arguments
	size := 0
	for _, word := range words {
		size += len(word)
	}
	all.Grow(size)
	args = make([]string, len(words))
	for i, word := range words {
		all.Write(word)
		args[i] = all.String()[all.Len()-len(word):]
	}
	return args, rest, true, nil
}

// nextCommand leaves out the protocol of Tile38, and survives lengths that are negative or overflow, at which redcon 1.6 panics.
func nextCommand(in []byte, room [][]byte) (complete bool, words [][]byte, rest []byte, err error) {
	defer func() {
		if recover() != nil {
			err = errMalformed
		}
	}()
	if in[0] == '$' {
		return false, nil, in, errMalformed
	}
	complete, words, _, rest, err = redcon.ReadNextCommand(in, room)
	return complete, words, rest, err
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

// pay adds to the work of the connection, and waits while the principal has had more than its share.
func (c *conn) pay(work time.Duration) {
	switch c.work += work; {
	case c.work < workAtOnce:
	case c.login == nil:
		c.leaving = true
	default:
		c.login.own.Worked(c.server.running, c.work)
		c.work = 0
	}
}
