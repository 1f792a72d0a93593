package raftwire

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"
)

// messageType identifies the type of a Raft message. Each frame contains a type byte followed by the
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
// sender, because the stream belongs to a known node. Any number of pending-vote frames may precede a voteReply.
type messageType byte

const (
	msgAppend               messageType = 1
	msgAppendReply          messageType = 2
	msgVote                 messageType = 3
	msgVoteReply            messageType = 4
	msgPreVote              messageType = 5
	msgPreVoteReply         messageType = 6
	msgTimeoutNow           messageType = 7
	msgTimeoutNowReply      messageType = 8
	msgInstallSnapshot      messageType = 9
	msgInstallSnapshotReply messageType = 10
	msgFailure              messageType = 11
)

const (
	flagSuccess            = 1
	flagNoRetryBackoff     = 2
	flagLeadershipTransfer = 1
)

// errMalformed is wrapped by every decoding error.
var errMalformed = errors.New("raftwire: malformed message on a raft stream")

// frameDecoder decodes the fields of a frame in order. After the first error, its methods return zero values.
type frameDecoder struct {
	remaining []byte
	err       error
}

func (d *frameDecoder) fail(format string, args ...any) {
	if d.err == nil {
		d.err = fmt.Errorf("%w: "+format, append([]any{errMalformed}, args...)...)
		d.remaining = nil
	}
}

func (d *frameDecoder) readUvarint() uint64 {
	v, n := binary.Uvarint(d.remaining)
	if n <= 0 {
		d.fail("truncated or overlong integer")
		return 0
	}
	d.remaining = d.remaining[n:]
	return v
}

func (d *frameDecoder) readByte() byte {
	if len(d.remaining) == 0 {
		d.fail("truncated")
		return 0
	}
	b := d.remaining[0]
	d.remaining = d.remaining[1:]
	return b
}

// readFlags reads a flags byte and fails if any bit outside the known mask is set.
func (d *frameDecoder) readFlags(known byte) byte {
	b := d.readByte()
	if b&^known != 0 {
		d.fail("unknown flags %#x", b)
		return 0
	}
	return b
}

// readBytes reads a length-prefixed byte string. It returns nil if the length is zero.
func (d *frameDecoder) readBytes() []byte {
	n := d.readUvarint()
	if n > uint64(len(d.remaining)) {
		d.fail("length %d, %d bytes left", n, len(d.remaining))
		return nil
	}
	if n == 0 {
		return nil
	}
	b := d.remaining[:n:n]
	d.remaining = d.remaining[n:]
	return b
}

// finish returns the first decoding error, or an error if the frame has trailing bytes.
func (d *frameDecoder) finish() error {
	if len(d.remaining) > 0 {
		d.fail("%d trailing bytes", len(d.remaining))
	}
	return d.err
}

func flagIf(on bool, flag byte) byte {
	if on {
		return flag
	}
	return 0
}

func appendUvarints(dst []byte, values ...uint64) []byte {
	for _, v := range values {
		dst = binary.AppendUvarint(dst, v)
	}
	return dst
}

func appendLengthPrefixed(dst, data []byte) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(data))), data...)
}

// newRPCHeader returns the RPC header that names the sender. Raft reads the sender's address from it.
// Within Raft a node's ID serves as its address, so that a vote is bound to the node and not to its
// network address.
func newRPCHeader(node []byte) raft.RPCHeader {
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
