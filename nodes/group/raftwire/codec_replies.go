package raftwire

import (
	"cmp"
	"fmt"

	"github.com/hashicorp/raft"
)

// encodeReply encodes a Raft response. It panics on an unknown response type.
func encodeReply(dst []byte, response raft.RPCResponse) []byte {
	if response.Error != nil {
		return encodeFailure(dst, response.Error)
	}
	switch r := response.Response.(type) {
	case *raft.AppendEntriesResponse:
		dst = appendUvarints(append(dst, byte(msgAppendReply)), r.Term, r.LastLog)
		return append(dst, flagIf(r.Success, flagSuccess)|flagIf(r.NoRetryBackoff, flagNoRetryBackoff))
	case *raft.RequestVoteResponse:
		return append(appendUvarints(append(dst, byte(msgVoteReply)), r.Term), flagIf(r.Granted, flagSuccess))
	case *raft.RequestPreVoteResponse:
		return append(appendUvarints(append(dst, byte(msgPreVoteReply)), r.Term), flagIf(r.Granted, flagSuccess))
	case *raft.TimeoutNowResponse:
		return append(dst, byte(msgTimeoutNowReply))
	case *raft.InstallSnapshotResponse:
		return append(appendUvarints(append(dst, byte(msgInstallSnapshotReply)), r.Term), flagIf(r.Success, flagSuccess))
	default:
		panic(fmt.Sprintf("raftwire: cannot encode response type %T", r))
	}
}

func encodeFailure(dst []byte, err error) []byte {
	text := err.Error()
	return appendLengthPrefixed(append(dst, byte(msgFailure)), []byte(text[:min(len(text), maxFailureTextBytes)]))
}

type remoteError struct{ text string }

// Error implements error.
func (e *remoteError) Error() string { return "raftwire: peer returned an error: " + e.text }

// decodeReply decodes frame into response and returns the reply's term, if any. It panics on an
// unknown response type.
func decodeReply(frame []byte, response any) (term uint64, err error) {
	c := frameDecoder{remaining: frame}
	kind := messageType(c.readByte())
	if kind == msgFailure {
		text := string(c.readBytes())
		return 0, cmp.Or(c.finish(), error(&remoteError{text}))
	}
	want := func(expected messageType) {
		if kind != expected {
			c.fail("got reply type %d, expected %d", kind, expected)
		}
	}
	switch r := response.(type) {
	case *raft.AppendEntriesResponse:
		want(msgAppendReply)
		r.Term, r.LastLog = c.readUvarint(), c.readUvarint()
		flags := c.readFlags(flagSuccess | flagNoRetryBackoff)
		term = r.Term
		r.Success = flags&flagSuccess != 0
		r.NoRetryBackoff = flags&flagNoRetryBackoff != 0
	case *raft.RequestVoteResponse:
		want(msgVoteReply)
		term = c.readUvarint()
		r.Term, r.Granted = term, c.readFlags(flagSuccess) != 0
	case *raft.RequestPreVoteResponse:
		want(msgPreVoteReply)
		term = c.readUvarint()
		r.Term, r.Granted = term, c.readFlags(flagSuccess) != 0
	case *raft.TimeoutNowResponse:
		want(msgTimeoutNowReply)
	case *raft.InstallSnapshotResponse:
		want(msgInstallSnapshotReply)
		term = c.readUvarint()
		r.Term, r.Success = term, c.readFlags(flagSuccess) != 0
	default:
		panic(fmt.Sprintf("raftwire: cannot decode response type %T", r))
	}
	return term, c.finish()
}
