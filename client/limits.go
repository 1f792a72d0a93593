package client

import "time"

const (
	// ProtocolVersion is the version of the protocol that this client speaks.
	ProtocolVersion = 7
	// maxOutstanding is how many changing requests of one session may be unanswered. Further
	// requests wait in the client. The service keeps as many answers.
	maxOutstanding = 64
	// MaxLocksAtOnce is the maximum number of locks in one request.
	MaxLocksAtOnce = 64
	// MaxOuters is the maximum number of outer owners of a session; see WithOuters.
	MaxOuters = 16
	// heartbeatsPerTTL sets the heartbeat interval of a session to TTL/heartbeatsPerTTL. The
	// interval is shorter if a long grace period requires it.
	heartbeatsPerTTL = 5
	// maxHeartbeatsPerBundle limits the heartbeats in one frame. With more sessions, the client
	// sends more frames.
	maxHeartbeatsPerBundle = 1024
	// maxBundlesInFlight is how many unanswered heartbeat frames a connection remembers. With more,
	// it treats the oldest one as lost.
	maxBundlesInFlight = 32
	// MaxWatchBuffer is how many events are buffered for a slow consumer of one watch. When the
	// buffer is full, the client stops the watch on the wire, and resumes it once the consumer has
	// caught up. A slow consumer therefore does not delay others.
	MaxWatchBuffer = 4096
	// MaxSessionEvents is how many state changes are buffered for a slow reader of Session.Events.
	// When the buffer is full, the oldest is dropped.
	MaxSessionEvents = 16
	// MaxConnections bounds Config.Connections.
	MaxConnections = 64
	// maxStringBytes limits the length of paths and labels so that no request exceeds the maximum frame
	// size. The service has lower limits.
	maxStringBytes = 4096
	// MaxPageSize is the maximum number of items that a listing fetches at a time.
	MaxPageSize = 10_000
	// DefaultPageSize is the default number of items that a listing fetches at a time.
	DefaultPageSize = 1_000
	// firstAutomaticOwner is the smallest owner ID that the client assigns to lock handles itself.
	// Applications can choose from the smaller ones.
	firstAutomaticOwner OwnerID = 1 << 32
)

const (
	// sweepInterval is how often the client checks the deadlines of unanswered requests.
	// busySweepInterval is how often it does so while the node owes a response.
	sweepInterval     = 250 * time.Millisecond
	busySweepInterval = 100 * time.Millisecond
	// leaderCheckInterval is how often a connection asks its node who the leader is, unless that node is known to lead.
	leaderCheckInterval = 10 * time.Second
	// hedgeDelay is how long a dial may take before the next endpoint is tried in parallel.
	hedgeDelay = 300 * time.Millisecond
	// cancelTimeout is how long an acquire whose context ended waits for the response to its
	// cancellation. After that it returns with an unknown outcome.
	cancelTimeout = time.Second
	// maxAgent is the maximum length of Config.Agent: the service's limit for the labels of sessions.
	maxAgent = 256
	// maxHost is the service's limit for Config.Host.
	maxHost = 64
	// statusTimeout is how long a node may take to answer a status request, which includes a
	// quorum check.
	statusTimeout = 5 * time.Second
)
