package raftwire

// The cluster tests use these to send messages as a node would.
var (
	EncodeAppend  = encodeAppend
	EncodeInstall = encodeInstallSnapshot
	EncodeVote    = encodeVote
)

// EntryCacheSize is the number of entries that are kept in memory.
const EntryCacheSize = entryCacheSize

// Transport exposes the node's transport to tests.
func (r *Raft) Transport() *Transport { return r.transport }
