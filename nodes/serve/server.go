package serve

import (
	"context"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"lockstep/api/health"
	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/api/routes"
	"lockstep/engine"
	"lockstep/nodes/audit"
	"lockstep/nodes/fairshare"
	"lockstep/nodes/group/leadership"
	"lockstep/nodes/group/raftwire"
	"lockstep/nodes/group/replica"
	"lockstep/nodes/inspect/attempts"
	"lockstep/nodes/peerrpc"
	"lockstep/nodes/peers"
	"lockstep/nodes/spans"
	"lockstep/nodes/splitbrain"
	"lockstep/transport"
	"lockstep/transport/clocks"
)

// NodeIdentity is how a node identifies itself to clients.
type NodeIdentity struct {
	Node, Cluster, Version string
	// Federation is the federation for which the node is configured, or "".
	Federation string
}

// PeerManager opens and accepts streams and tracks gateway clients. *peers.Manager implements it.
type PeerManager interface {
	OpenStream(
		ctx context.Context, node string, kind lockstepv1.Hello_Kind, purpose transport.StreamPurpose, hello *lockstepv1.Hello,
	) (*peers.OutboundStream, error)
	RegisterHandler(kind lockstepv1.Hello_Kind, purpose transport.StreamPurpose, h peers.StreamHandler)
	AdmitClient(c peers.ClientConn) (account *fairshare.Account, leave func(), rejected *lockstepv1.Problem)
	ServeGatewayStream(conn transport.Conn, stream transport.Stream)
	RejectionReason(node string) error
	IsConnected(node string) bool
	DisconnectRevoked()
	ConnectionsByCredential() map[peers.Credential]int
}

// Raft is the part of Raft that the server needs.
type Raft interface {
	Term() uint64
	IsLeader() bool
	Leader() (node, address string)
	CommitIndex() uint64
	Members() []raftwire.Server
	Voters() []raftwire.Server
	Stats() raftwire.Stats
}

// ClusterInfo describes the cluster that this node's disk belongs to. *identity.Manager implements it.
type ClusterInfo interface {
	// ClusterID returns the cluster's random ID, or "" if the node has not joined a cluster.
	ClusterID() string
	// NotReadyReason explains why the node has not joined the cluster. It returns nil if the node has joined.
	NotReadyReason() error
	// Members returns the members of the cluster, or the initial members if it has not formed yet.
	Members() []*lockstepv1.HandshakeMember
}

// MembershipManager creates the cluster, and lists and changes its membership on the leader.
// *nodes.Node implements it.
type MembershipManager interface {
	InitCluster(ctx context.Context) *lockstepv1.Problem
	ListMembers() *lockstepv1.MemberList
	// ChangeMember applies a membership change. changed is false if it had no effect, for example because
	// it was a retry. For a leadership transfer with no target, it sets change.Node to the chosen node.
	ChangeMember(change *lockstepv1.ChangeMember) (changed bool, err error)
}

// PeerRPCClient sends requests to other nodes. *peerrpc.Endpoint implements it.
type PeerRPCClient interface {
	SendRequest(node string, q *lockstepv1.PeerRequest, reply peerrpc.ReplyFunc)
}

// Deps holds the dependencies of a Server. A field is required unless its comment allows nil.
type Deps struct {
	Identity      NodeIdentity
	Replica       *replica.Replica
	LeaderTracker *leadership.Tracker
	Peers         PeerManager
	Membership    MembershipManager
	// AccessControl authorizes cluster-wide changes. It may be the same object as Membership.
	AccessControl AccessController
	Clocks        clocks.Clocks
	Logger        *slog.Logger
	// StopCh is closed when the node shuts down.
	StopCh <-chan struct{}
	// IncludeStatusCounts controls whether the status includes client and request counts, lag and capacity.
	IncludeStatusCounts bool
	// InitialConnID is the starting value for the connection IDs used when relaying requests. It should be
	// random, so that a restarted node does not reuse IDs that the leader still knows.
	InitialConnID uint64
	// Certificates, if not nil, returns the certificates that this node uses.
	Certificates func() *lockstepv1.Certificates
	// FreeDiskBytes, if not nil, returns the free disk space in bytes. HeartbeatTimeout is Raft's
	// heartbeat timeout. The status reports both.
	FreeDiskBytes    func() (uint64, error)
	HeartbeatTimeout time.Duration
	// Tracer is nil if tracing is disabled.
	Tracer *spans.Tracer
	// HealthProblems returns all of the node's problems, for the status.
	HealthProblems func() health.Problems
	// SplitBrainMonitor provides the split brain findings shown in the status.
	SplitBrainMonitor *splitbrain.Monitor
	// AuditLog is the node's audit log, or nil if auditing is disabled.
	AuditLog audit.Log
	// RequestMeter, if not nil, records metrics for native protocol requests.
	RequestMeter RequestMeter
	// WriteBugReport, if not nil, writes the node's bug report.
	WriteBugReport func(io.Writer) error
	// OnPanic, if not nil, is called when a request handler panics. Tests use it to report a failure.
	OnPanic func(what string)
	// AlertIgnoredPaths lists the paths that are never reported as stuck. It may be nil.
	AlertIgnoredPaths engine.IgnoredPaths
}

// Server handles client requests. It is safe for concurrent use.
type Server struct {
	identity          NodeIdentity
	alertIgnoredPaths engine.IgnoredPaths
	replica           *replica.Replica
	leaderTracker     *leadership.Tracker
	peers             PeerManager
	membership        MembershipManager
	raft              Raft
	clusterInfo       ClusterInfo
	peerRPC           PeerRPCClient
	stopCh            <-chan struct{}
	accessControl     AccessController
	// acl is the last applied ACL, or nil if none was ever set.
	acl              atomic.Pointer[cachedACL]
	routes           atomic.Pointer[routes.Table]
	quotaLimiter     quotaLimiter
	clocks           clocks.Clocks
	logger           *slog.Logger
	auditLog         audit.Log
	clientConns      connRegistry
	sessionPusher    sessionEventPusher
	leaseWaiters     leaseWaiters
	keyWaitQueues    keyWaitQueueTable
	tryLockTracker   attempts.TryLockTracker
	scriptCache      *fairshare.PerPrincipalCache[[]byte]
	freshnessTracker freshnessTracker
	startBootTimeNs  int64
	// certificates may be nil.
	certificates        func() *lockstepv1.Certificates
	includeStatusCounts bool
	// freeDiskBytes may be nil.
	freeDiskBytes      func() (uint64, error)
	heartbeatTimeout   time.Duration
	statusMeasurements statusMeasurements
	healthProblems     func() health.Problems
	splitBrainMonitor  *splitbrain.Monitor
	// tracer may be nil.
	tracer *spans.Tracer

	// requestCount counts the requests of clients that are connected to this node.
	requestCount           atomic.Uint64
	gatewayCallerCount     atomic.Uint64
	panicCount             atomic.Uint64
	onPanic                func(what string)
	failedGrantValidations atomic.Uint64
	// largeReplySem limits how many large replies are prepared at once, and is fair among principals.
	largeReplySem    *fairshare.FairSemaphore
	readIndexBatcher readIndexBatcher
	lagTracker       replicationLagTracker
	applyTimeHistory applyTimeHistory
	statusCache      clusterStatusCache
	capacityCache    capacityCache
	searchCoalescer  searchCoalescer
	backupMutex      chan struct{}
	// writeBugReport and requestMeter may be nil.
	writeBugReport     func(io.Writer) error
	isSendingBugReport atomic.Bool
	requestMeter       RequestMeter
	// backupStatus is the state of the node's scheduled backups. nil means that there are none.
	backupStatus atomic.Pointer[lockstepv1.ScheduledBackups]

	mu           sync.Mutex
	leaderRelays map[*leaderRelay]struct{}
	// leaderChangedCh is closed and replaced whenever the leader may have changed. leaderlessSince is
	// when a request first found no leader, or zero if there is one.
	leaderChangedCh chan struct{}
	leaderlessSince time.Time
	// membersCtx is canceled and replaced after each membership change.
	membersCtx           context.Context
	signalMembersChanged context.CancelFunc
}

var _ replica.ApplySink = (*Server)(nil)

// New returns a Server and subscribes it to the replica, so it must be called before Raft applies
// anything. The caller must then call Start.
func New(deps Deps) *Server {
	s := &Server{
		identity: deps.Identity, replica: deps.Replica, leaderTracker: deps.LeaderTracker,
		alertIgnoredPaths: deps.AlertIgnoredPaths,
		peers:             deps.Peers, membership: deps.Membership, accessControl: deps.AccessControl,
		clocks: deps.Clocks, logger: deps.Logger, auditLog: deps.AuditLog, stopCh: deps.StopCh,
		startBootTimeNs: int64(deps.Clocks.Boot()), certificates: deps.Certificates, includeStatusCounts: deps.IncludeStatusCounts,
		freeDiskBytes: deps.FreeDiskBytes, heartbeatTimeout: deps.HeartbeatTimeout,
		splitBrainMonitor: deps.SplitBrainMonitor, tracer: deps.Tracer,
		leaderRelays: map[*leaderRelay]struct{}{}, leaderChangedCh: make(chan struct{}),
		largeReplySem: fairshare.NewFairSemaphore(maxConcurrentLargeReplies()), backupMutex: make(chan struct{}, 1), onPanic: deps.OnPanic,
		writeBugReport: deps.WriteBugReport, requestMeter: deps.RequestMeter, healthProblems: deps.HealthProblems,
	}
	s.membersCtx, s.signalMembersChanged = context.WithCancel(context.Background())
	s.clientConns = connRegistry{openConns: map[connKey]*clientConn{}, lastConnID: deps.InitialConnID}
	s.sessionPusher = sessionEventPusher{subscribers: map[engine.SessionID]*sessionSubscriber{}}
	s.keyWaitQueues, s.scriptCache = keyWaitQueueTable{clock: s.clocks.Mono, byPath: map[string]*keyWaitQueue{}}, NewScriptCache[[]byte]()
	s.replica.Subscribe(s)
	p := deps.Peers
	p.RegisterHandler(lockstepv1.Hello_KIND_CLIENT, transport.PurposeOps, s.serveStream)
	p.RegisterHandler(lockstepv1.Hello_KIND_RELAY, transport.PurposeOps, s.serveStream)
	p.RegisterHandler(lockstepv1.Hello_KIND_CLIENT, transport.PurposeHeartbeat, s.serveStream)
	p.RegisterHandler(lockstepv1.Hello_KIND_RELAY, transport.PurposeHeartbeat, s.serveStream)
	p.RegisterHandler(lockstepv1.Hello_KIND_CLIENT, transport.PurposeBulk, s.serveBackup)
	return s
}

// Start sets the dependencies that only become available once Raft is running. It must be called
// before the first stream is accepted.
func (s *Server) Start(raft Raft, cluster ClusterInfo, peerRPC PeerRPCClient) {
	s.raft, s.clusterInfo, s.peerRPC = raft, cluster, peerRPC
}

// OnApply implements replica.ApplySink. It sends events and responses to the bound sessions.
func (s *Server) OnApply(e *engine.Engine, a *replica.AppliedEntry) {
	s.applyTimeHistory.recordIndex(e.Index(), s.clocks.Mono.Now())
	e.ReportSearchCosts(s.chargeQuotaForExtraWork)
	s.updateACLCache(e)
	s.routes.Store(e.Routes())
	s.countTryLocks(e, a)
	s.sessionPusher.pushAppliedEntry(a)
	s.leaseWaiters.wakeOnEvents(a.Outcome.Events)
}

// OnRestore implements replica.ApplySink. It interrupts all bound sessions, because they have missed events.
func (s *Server) OnRestore(e *engine.Engine) {
	s.updateACLCache(e)
	s.routes.Store(e.Routes())
	s.sessionPusher.interruptAllSubscribers()
}

// currentLeader returns the current leader, or nil if none is known.
func (s *Server) currentLeader() *lockstepv1.Member {
	node, address := s.raft.Leader()
	if node == "" {
		return nil
	}
	return &lockstepv1.Member{Node: node, Address: address, Voter: true}
}

func (s *Server) clusterMembers() []*lockstepv1.Member {
	var out []*lockstepv1.Member
	for _, m := range s.clusterInfo.Members() {
		out = append(out, &lockstepv1.Member{Node: m.GetNode(), Address: m.GetAddress(), Voter: m.GetVoter()})
	}
	return out
}

// NewWelcome returns the first message on every stream. A node restored from a backup reports no
// leader until a majority has its data. Clients would otherwise adopt its epoch (the generation
// that a restore starts), and reject the live cluster.
func (s *Server) NewWelcome() *lockstepv1.Welcome {
	if s.raft == nil {
		return &lockstepv1.Welcome{}
	}
	leader := s.currentLeader()
	if leader.GetNode() == s.identity.Node && s.clusterInfo.NotReadyReason() != nil {
		leader = nil
	}
	return &lockstepv1.Welcome{
		Leader: leader, Members: s.clusterMembers(), LoadLevel: s.clientConns.loadLevel(), Federation: s.federationName(),
	}
}

// ConnectionCounts returns the number of direct and relayed client connections that have open streams or
// bound sessions.
func (s *Server) ConnectionCounts() (direct, relayed int) { return s.clientConns.countConns() }

// RequestCount returns the number of requests received directly from clients, excluding heartbeats.
func (s *Server) RequestCount() uint64 { return s.requestCount.Load() }

// FailedGrantValidations returns the number of Validate requests for grants that were no longer held.
func (s *Server) FailedGrantValidations() uint64 { return s.failedGrantValidations.Load() }
