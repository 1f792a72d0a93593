package raftwire

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"
)

// message identifies the type of a Raft message. Each frame contains a type byte followed by the
// fields listed below. Integers are uvarints unless stated otherwise.
//
//	append       term prevIndex prevTerm commit count, then the entries:
//	             term, type (1 byte), length, data, length, extensions
//	appendReply  term lastLog flags (1 byte)
//	vote         term lastIndex lastTerm flags (1 byte)
//	voteReply    term granted (1 byte)
//	preVote      term lastIndex lastTerm
//	preVoteReply term granted (1 byte)
//	timeoutNow, timeoutNowReply
//	install      version term lastIndex lastTerm configurationIndex size length, configuration
//	installReply term success (1 byte)
//	failure      length, text
//
// Entries are contiguous: the index of the first one is prevIndex+1. A message does not name its
// sender, because the stream belongs to a known node. Any number of pendingVote frames may precede a voteReply.
type message byte

const (
	msgAppend          message = 1
	msgAppendReply     message = 2
	msgVote            message = 3
	msgVoteReply       message = 4
	msgPreVote         message = 5
	msgPreVoteReply    message = 6
	msgTimeoutNow      message = 7
	msgTimeoutNowReply message = 8
	msgInstall         message = 9
	msgInstallReply    message = 10
	msgFailure         message = 11
)

const (
	flagSuccess        = 1
	flagNoRetryBackoff = 2
	flagTransfer       = 1
)

// errMalformed is wrapped by every decoding error.
var errMalformed = errors.New("raftwire: malformed message on a raft stream")

// cursor decodes the fields of a frame in order. After the first error, its methods return zero values.
type cursor struct {
	rest []byte
	err  error
}

func (c *cursor) fail(format string, args ...any) {
	if c.err == nil {
		c.err = fmt.Errorf("%w: "+format, append([]any{errMalformed}, args...)...)
		c.rest = nil
	}
}

func (c *cursor) uint() uint64 {
	v, n := binary.Uvarint(c.rest)
	if n <= 0 {
		c.fail("truncated or overlong integer")
		return 0
	}
	c.rest = c.rest[n:]
	return v
}

func (c *cursor) byte() byte {
	if len(c.rest) == 0 {
		c.fail("truncated")
		return 0
	}
	b := c.rest[0]
	c.rest = c.rest[1:]
	return b
}

// flags reads a flags byte and fails if any bit outside the known mask is set.
func (c *cursor) flags(known byte) byte {
	b := c.byte()
	if b&^known != 0 {
		c.fail("unknown flags %#x", b)
		return 0
	}
	return b
}

// bytes reads a length-prefixed byte string. It returns nil if the length is zero.
func (c *cursor) bytes() []byte {
	n := c.uint()
	if n > uint64(len(c.rest)) {
		c.fail("length %d, %d bytes left", n, len(c.rest))
		return nil
	}
	if n == 0 {
		return nil
	}
	b := c.rest[:n:n]
	c.rest = c.rest[n:]
	return b
}

// end returns the first decoding error, or an error if the frame has trailing bytes.
func (c *cursor) end() error {
	if len(c.rest) > 0 {
		c.fail("%d trailing bytes", len(c.rest))
	}
	return c.err
}

func bit(on bool, flag byte) byte {
	if on {
		return flag
	}
	return 0
}

func appendUints(dst []byte, values ...uint64) []byte {
	for _, v := range values {
		dst = binary.AppendUvarint(dst, v)
	}
	return dst
}

func appendBytes(dst, data []byte) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(data))), data...)
}

// header returns the RPC header that names the sender. Raft reads the sender's address from it.
// Within Raft a node's ID serves as its address, so that a vote is bound to the node and not to its
// network address.
func header(node []byte) raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: node, Addr: node}
}

// checkConfiguration rejects a configuration that would make Raft panic.
func checkConfiguration(data []byte) (err error) {
	defer func() {
		if reason := recover(); reason != nil {
			err = fmt.Errorf("%w: configuration: %v", errMalformed, reason)
		}
	}()
	raft.DecodeConfiguration(data)
	return nil
}
