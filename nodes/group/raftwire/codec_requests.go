package raftwire

import (
	"bytes"
	"fmt"

	"github.com/hashicorp/raft"

	"lockstep/internal/testprobe"
)

// clampCommitIndex caps the request's commit index at its last entry (rule U7). The two logs are only known
// to match up to that entry, so the follower must not commit anything after it.
func clampCommitIndex(a *raft.AppendEntriesRequest) {
	a.LeaderCommitIndex = min(a.LeaderCommitIndex, a.PrevLogEntry+uint64(len(a.Entries)))
}

// encodeAppend encodes an append request, capping its commit index as clampCommitIndex does. It does not
// modify the request, which Raft is still using.
func encodeAppend(dst []byte, a *raft.AppendEntriesRequest) []byte {
	dst = append(dst, byte(msgAppend))
	commit := min(a.LeaderCommitIndex, a.PrevLogEntry+uint64(len(a.Entries)))
	if commit < a.LeaderCommitIndex {
		testprobe.Reached(testprobe.RaftCommitIndexClamped)
	}
	dst = appendUvarints(dst, a.Term, a.PrevLogEntry, a.PrevLogTerm, commit, uint64(len(a.Entries)))
	for _, e := range a.Entries {
		dst = appendUvarints(dst, e.Term)
		dst = append(dst, byte(e.Type))
		dst = appendLengthPrefixed(dst, e.Data)
		dst = appendLengthPrefixed(dst, e.Extensions)
	}
	return dst
}

// decodeAppend decodes an append request. The result does not alias frame.
func decodeAppend(frame, node []byte) (*raft.AppendEntriesRequest, error) {
	c := frameDecoder{remaining: frame}
	a := &raft.AppendEntriesRequest{RPCHeader: newRPCHeader(node)}
	a.Term = c.readUvarint()
	a.PrevLogEntry = c.readUvarint()
	a.PrevLogTerm = c.readUvarint()
	a.LeaderCommitIndex = c.readUvarint()
	count := c.readUvarint()
	switch {
	case c.err != nil:
		return nil, c.err
	case count > maxEntriesPerAppend:
		c.fail("%d entries exceed the limit of %d", count, maxEntriesPerAppend)
	case a.PrevLogEntry+count < a.PrevLogEntry:
		c.fail("index overflow")
	case count > 0:
		c.remaining = bytes.Clone(c.remaining)
		decodeEntries(&c, a, int(count))
	}
	if err := c.finish(); err != nil {
		return nil, err
	}
	clampCommitIndex(a)
	return a, nil
}

func decodeEntries(c *frameDecoder, a *raft.AppendEntriesRequest, count int) {
	// An entry takes at least four bytes. This check bounds the allocation by a multiple of the
	// received bytes.
	if count > len(c.remaining)/4 {
		c.fail("%d entries cannot fit in %d bytes", count, len(c.remaining))
		return
	}
	entries := make([]raft.Log, count)
	a.Entries = make([]*raft.Log, count)
	for i := range entries {
		e := &entries[i]
		e.Index = a.PrevLogEntry + uint64(i) + 1
		e.Term = c.readUvarint()
		e.Type = raft.LogType(c.readByte())
		e.Data = c.readBytes()
		e.Extensions = c.readBytes()
		if c.err != nil {
			return
		}
		if err := checkEntry(e); err != nil {
			c.fail("entry %d: %v", e.Index, err)
			return
		}
		a.Entries[i] = e
	}
}

func checkEntry(e *raft.Log) error {
	switch e.Type {
	case raft.LogCommand, raft.LogNoop, raft.LogBarrier:
		return nil
	case raft.LogConfiguration:
		return checkConfiguration(e.Data)
	case raft.LogAddPeerDeprecated, raft.LogRemovePeerDeprecated:
		return fmt.Errorf("type %s is not supported", e.Type)
	default:
		return fmt.Errorf("type %d is unknown", e.Type)
	}
}

func encodeVote(dst []byte, r *raft.RequestVoteRequest) []byte {
	dst = appendUvarints(append(dst, byte(msgVote)), r.Term, r.LastLogIndex, r.LastLogTerm)
	return append(dst, flagIf(r.LeadershipTransfer, flagLeadershipTransfer))
}

func decodeVote(frame, node []byte) (*raft.RequestVoteRequest, error) {
	c := frameDecoder{remaining: frame}
	r := &raft.RequestVoteRequest{RPCHeader: newRPCHeader(node)}
	r.Term = c.readUvarint()
	r.LastLogIndex = c.readUvarint()
	r.LastLogTerm = c.readUvarint()
	r.LeadershipTransfer = c.readFlags(flagLeadershipTransfer) != 0
	return r, c.finish()
}

func encodePreVote(dst []byte, r *raft.RequestPreVoteRequest) []byte {
	return appendUvarints(append(dst, byte(msgPreVote)), r.Term, r.LastLogIndex, r.LastLogTerm)
}

func decodePreVote(frame, node []byte) (*raft.RequestPreVoteRequest, error) {
	c := frameDecoder{remaining: frame}
	r := &raft.RequestPreVoteRequest{RPCHeader: newRPCHeader(node)}
	r.Term = c.readUvarint()
	r.LastLogIndex = c.readUvarint()
	r.LastLogTerm = c.readUvarint()
	return r, c.finish()
}

func encodeTimeoutNow(dst []byte, _ *raft.TimeoutNowRequest) []byte {
	return append(dst, byte(msgTimeoutNow))
}

func decodeTimeoutNow(frame, node []byte) (*raft.TimeoutNowRequest, error) {
	c := frameDecoder{remaining: frame}
	return &raft.TimeoutNowRequest{RPCHeader: newRPCHeader(node)}, c.finish()
}

func encodeInstallSnapshot(dst []byte, r *raft.InstallSnapshotRequest) []byte {
	dst = appendUvarints(append(dst, byte(msgInstallSnapshot)), uint64(r.SnapshotVersion), r.Term,
		r.LastLogIndex, r.LastLogTerm, r.ConfigurationIndex, uint64(r.Size))
	return appendLengthPrefixed(dst, r.Configuration)
}

func decodeInstallSnapshot(frame, node []byte) (*raft.InstallSnapshotRequest, error) {
	c := frameDecoder{remaining: frame}
	r := &raft.InstallSnapshotRequest{RPCHeader: newRPCHeader(node)}
	version := c.readUvarint()
	r.Term = c.readUvarint()
	r.LastLogIndex = c.readUvarint()
	r.LastLogTerm = c.readUvarint()
	r.ConfigurationIndex = c.readUvarint()
	size := c.readUvarint()
	r.Configuration = bytes.Clone(c.readBytes())
	r.SnapshotVersion, r.Size = raft.SnapshotVersion(version), int64(size)
	switch {
	case c.err != nil:
	case version != uint64(raft.SnapshotVersionMax):
		c.fail("unsupported snapshot version %d", version)
	case r.Size < 0:
		c.fail("invalid snapshot size %d", size)
	case r.LastLogIndex == 0 || r.LastLogTerm == 0:
		c.fail("empty snapshot")
	case len(r.Configuration) > maxConfigurationBytes:
		c.fail("configuration too large (%d bytes)", len(r.Configuration))
	default:
		if err := checkConfiguration(r.Configuration); err != nil {
			c.fail("%v", err)
		}
	}
	return r, c.finish()
}

// decodeRequest decodes any request except a snapshot installation.
func decodeRequest(frame, node []byte) (any, error) {
	if len(frame) == 0 {
		return nil, fmt.Errorf("%w: empty frame", errMalformed)
	}
	switch kind, body := messageType(frame[0]), frame[1:]; kind {
	case msgAppend:
		return decodeAppend(body, node)
	case msgVote:
		return decodeVote(body, node)
	case msgPreVote:
		return decodePreVote(body, node)
	case msgTimeoutNow:
		return decodeTimeoutNow(body, node)
	case msgAppendReply, msgVoteReply, msgPreVoteReply, msgTimeoutNowReply,
		msgInstallSnapshot, msgInstallSnapshotReply, msgFailure:
		return nil, fmt.Errorf("%w: message %d is not a valid request on this stream", errMalformed, kind)
	default:
		return nil, fmt.Errorf("%w: unknown message %d", errMalformed, kind)
	}
}
