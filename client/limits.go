package client

import "time"

const (
	// ProtocolVersion is the wire protocol version used by this client.
	ProtocolVersion = 9
	// maxInFlightWrites is the maximum number of in-flight writes per session. It matches the number of
	// responses the server retains. Additional requests are queued in the client.
	maxInFlightWrites = 64
	// MaxLocksPerRequest is the maximum number of locks in one request.
	MaxLocksPerRequest = 64
	// MaxEnclosingOwners is the maximum number of owners for [WithEnclosingOwners].
	MaxEnclosingOwners = 16
	// heartbeatsPerTTL sets the heartbeat interval of a session to TTL/heartbeatsPerTTL. The
	// interval is shorter if a long grace period requires it.
	heartbeatsPerTTL = 5
	// maxHeartbeatsPerBatch is the maximum number of heartbeats in one frame. A client with more sessions
	// sends several frames.
	maxHeartbeatsPerBatch = 1024
	// minTrackedHeartbeatFrames is the number of recent heartbeat frames per connection that are tracked until the node
	// responds. An earlier frame is treated as lost once the TTLs of its sessions have passed.
	minTrackedHeartbeatFrames = 32
	// MaxWatchBuffer is the number of events buffered per watch. When the buffer fills up, the client
	// pauses the watch until the consumer catches up, so a slow consumer does not delay other watches.
	MaxWatchBuffer = 4096
	// MaxSessionEvents is how many state changes are buffered for a slow reader of Session.Events.
	// When the buffer is full, the oldest is dropped.
	MaxSessionEvents = 16
	// MaxConnections is the maximum for [WithConnections].
	MaxConnections = 64
	// maxStringBytes limits the length of paths and labels so that no request exceeds the maximum frame
	// size. The server has lower limits.
	maxStringBytes = 4096
	// MaxPageSize is the maximum number of items per page in a list request.
	MaxPageSize = 10_000
	// DefaultPageSize is the default number of items per page in a list request.
	DefaultPageSize = 1_000
	// firstAutoOwnerID is the lowest automatically assigned owner ID. Lower IDs are reserved for applications.
	firstAutoOwnerID OwnerID = 1 << 32
)

const (
	// deadlineSweepInterval is how often the client checks request deadlines. busySweepInterval is used instead
	// while a response is outstanding.
	deadlineSweepInterval = 250 * time.Millisecond
	busySweepInterval     = 100 * time.Millisecond
	// leaderCheckInterval is how often a client connected to a follower looks up the current leader.
	leaderCheckInterval = 10 * time.Second
	// dialHedgeDelay is how long a dial may take before the next endpoint is tried in parallel.
	dialHedgeDelay = 300 * time.Millisecond
	// acquireCancelTimeout is how long a canceled acquire waits for the server to confirm the cancellation
	// before returning ErrOutcomeUnknown.
	acquireCancelTimeout = time.Second
	// maxAgentBytes is the maximum length of Config.Agent. It matches the server's limit on session labels.
	maxAgentBytes = 256
	// maxHostBytes is the maximum length of Config.Host that the server accepts, in bytes.
	maxHostBytes = 64
	// statusTimeout is the timeout for a status request, which includes a quorum check.
	statusTimeout = 5 * time.Second
)
