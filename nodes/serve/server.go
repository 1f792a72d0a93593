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

// Identity is how a node identifies itself to clients.
type Identity struct {
	Node, Cluster, Version string
	// Federation is the federation for which the node is configured, or "".
	Federation string
}

// Peers opens and accepts streams and tracks gateway clients. *peers.Manager implements it.
type Peers interface {
	Open(
		ctx context.Context, node string, kind lockstepv1.Hello_Kind, purpose transport.Purpose, hello *lockstepv1.Hello,
	) (*peers.Outbound, error)
	Handle(kind lockstepv1.Hello_Kind, purpose transport.Purpose, h peers.Handler)
	Admit(c peers.Client) (account *fairshare.Account, leave func(), rejected *lockstepv1.Problem)
	Rejection(node string) error
	IsConnected(node string) bool
	DropRevoked()
	Credentials() map[peers.Credential]int
}

// Raft is the part of Raft that the server needs.
type Raft interface {
	Term() uint64
	Leading() bool
	Leader() (node, address string)
	CommitIndex() uint64
	Voters() []raftwire.Server
	Stats() raftwire.Stats
}

// Cluster describes the cluster that this node's disk belongs to. *identity.Keeper implements it.
type Cluster interface {
	// ClusterID returns the cluster's random ID, or "" if the node has not joined a cluster.
	ClusterID() string
	// NotReadyReason explains why the node has not joined the cluster. It returns nil if the node has joined.
	NotReadyReason() error
	// Members returns the members of the cluster, or the initial members if it has not formed yet.
	Members() []*lockstepv1.HandshakeMember
}

// Members creates the cluster, and lists and changes its membership on the leader. *nodes.Node implements it.
type Members interface {
	InitCluster(ctx context.Context) *lockstepv1.Problem
	ListMembers() *lockstepv1.MemberList
	// ChangeMember applies a membership change. made is false if it had no effect, for example because
	// it was a retry. For a leadership transfer with no target, it sets change.Node to the chosen node.
	ChangeMember(change *lockstepv1.ChangeMember) (made bool, err error)
}

// PeerCaller sends requests to other nodes. *peerrpc.Caller implements it.
type PeerCaller interface {
	Ask(node string, q *lockstepv1.PeerRequest, reply peerrpc.Reply)
}

// Deps holds the dependencies of a Server. A field is required unless its comment allows nil.
type Deps struct {
	Identity Identity
	Replica  *replica.Replica
	Tracker  *leadership.Tracker
	Peers    Peers
	Members  Members
	// Operators authorizes cluster-wide changes. It may be the same object as Members.
	Operators Operators
	Clocks    clocks.Clocks
	Logger    *slog.Logger
	// Stopped is closed when the node shuts down.
	Stopped <-chan struct{}
	// AddCounts controls whether the status includes client and request counts, lag and capacity.
	AddCounts bool
	// RelayBase is the starting value for the connection IDs used when relaying requests. It should be
	// random, so that a restarted node does not reuse IDs that the leader still knows.
	RelayBase uint64
	// Certificates, if not nil, returns the certificates that this node uses.
	Certificates func() *lockstepv1.Certificates
	// DiskFree, if not nil, returns the free disk space in bytes. HeartbeatTimeout is Raft's heartbeat timeout. The status reports both.
	DiskFree         func() (uint64, error)
	HeartbeatTimeout time.Duration
	// Tracer is nil if tracing is disabled.
	Tracer *spans.Tracer
	// Problems returns all of the node's problems, for the status.
	Problems func() health.Problems
	// SplitBrain provides the split brain findings shown in the status.
	SplitBrain *splitbrain.Monitor
	// Audit is the node's audit log, or nil if auditing is disabled.
	Audit audit.Log
	// Meter, if not nil, records metrics for native protocol requests.
	Meter Meter
	// Report, if not nil, writes the node's bug report.
	Report func(io.Writer) error
	// Bug, if not nil, is called when a request handler panics. Tests use it to report a failure.
	Bug func(what string)
	// AlertsIgnore lists the paths that are never reported as stuck. It may be nil.
	AlertsIgnore engine.IgnoredPaths
}

// Server handles client requests. It is safe for concurrent use.
type Server struct {
	id      Identity
	ignored engine.IgnoredPaths
	replica *replica.Replica
	tracker *leadership.Tracker
	peers   Peers
	members Members
	raft    Raft
	cluster Cluster
	asker   PeerCaller
	stopped <-chan struct{}
	// operators determines who is an operator. acl is the last applied ACL, or nil if none was ever set.
	operators Operators
	acl       atomic.Pointer[knownACL]
	routes    atomic.Pointer[routes.Table]
	limiter   quotaLimiter
	clocks    clocks.Clocks
	logger    *slog.Logger
	audit     audit.Log
	conns     conns
	pushes    pushes
	awaits    awaits
	keyQueues keyQueues
	attempts  attempts.Table
	scripts   *fairshare.Cache[[]byte]
	fresh     freshness
	started   int64
	// certificates may be nil.
	certificates func() *lockstepv1.Certificates
	counted      bool
	// diskFree may be nil.
	diskFree         func() (uint64, error)
	heartbeatTimeout time.Duration
	measurements     measurements
	problems         func() health.Problems
	splitBrain       *splitbrain.Monitor
	// tracer may be nil.
	tracer *spans.Tracer

	// requests counts the requests of clients that are connected to this node.
	requests atomic.Uint64
	// admitted counts the callers that Admit has returned.
	admitted atomic.Uint64
	// bugs counts handler panics, and bug is called for each one.
	bugs atomic.Uint64
	bug  func(what string)
	// failedValidations counts Validate requests for grants that were no longer held.
	failedValidations atomic.Uint64
	// largeSlots limits how many large replies are prepared at once, and is fair among principals.
	largeSlots  *fairshare.FairSemaphore
	proofs      proofs
	lag         lagState
	applyTimes  applyTimes
	statusCache statusCache
	capacity    capacityCache
	// searchGroups deduplicates identical searches.
	searchGroups searchGroups
	// backupLock is held while the node writes a backup.
	backupLock chan struct{}
	// report and meter may be nil. reporting is set while a report is being sent.
	report    func(io.Writer) error
	reporting atomic.Bool
	meter     Meter
	// backups is the state of the node's scheduled backups. nil means that there are none.
	backups atomic.Pointer[lockstepv1.ScheduledBackups]

	mu sync.Mutex
	// relays holds the open relays to leaders.
	relays map[*relay]struct{}
	// changed is closed and replaced whenever the leader may have changed. leaderless is when a request
	// first found no leader, or zero if there is one.
	changed    chan struct{}
	leaderless time.Time
}

var _ replica.Sink = (*Server)(nil)

// New returns a Server and subscribes it to the replica, so it must be called before Raft applies
// anything. The caller must then call Start.
func New(deps Deps) *Server {
	s := &Server{
		id: deps.Identity, replica: deps.Replica, tracker: deps.Tracker,
		ignored: deps.AlertsIgnore,
		peers:   deps.Peers, members: deps.Members, operators: deps.Operators,
		clocks: deps.Clocks, logger: deps.Logger, audit: deps.Audit, stopped: deps.Stopped,
		started: int64(deps.Clocks.Boot()), certificates: deps.Certificates, counted: deps.AddCounts,
		diskFree: deps.DiskFree, heartbeatTimeout: deps.HeartbeatTimeout, splitBrain: deps.SplitBrain, tracer: deps.Tracer,
		relays: map[*relay]struct{}{}, changed: make(chan struct{}),
		largeSlots: fairshare.NewFairSemaphore(maxConcurrentLarge()), backupLock: make(chan struct{}, 1), bug: deps.Bug,
		report: deps.Report, meter: deps.Meter, problems: deps.Problems,
	}
	s.conns = conns{open: map[connKey]*conn{}, next: deps.RelayBase}
	s.pushes = pushes{receivers: map[engine.SessionID]*receiver{}}
	s.keyQueues, s.scripts = keyQueues{clock: s.clocks.Mono, byPath: map[string]*keyQueue{}}, NewScripts[[]byte]()
	s.replica.Subscribe(s)
	p := deps.Peers
	p.Handle(lockstepv1.Hello_KIND_CLIENT, transport.PurposeOps, s.serveStream)
	p.Handle(lockstepv1.Hello_KIND_RELAY, transport.PurposeOps, s.serveStream)
	p.Handle(lockstepv1.Hello_KIND_CLIENT, transport.PurposeHeartbeat, s.serveStream)
	p.Handle(lockstepv1.Hello_KIND_RELAY, transport.PurposeHeartbeat, s.serveStream)
	p.Handle(lockstepv1.Hello_KIND_CLIENT, transport.PurposeBulk, s.serveBackup)
	return s
}

// Start sets the dependencies that only become available once Raft is running. It must be called
// before the first stream is accepted.
func (s *Server) Start(raft Raft, cluster Cluster, asker PeerCaller) {
	s.raft, s.cluster, s.asker = raft, cluster, asker
}

// Applied implements replica.Sink. It sends events and responses to the bound sessions.
func (s *Server) Applied(e *engine.Engine, a *replica.Applied) {
	s.applyTimes.recordIndex(e.Index(), s.clocks.Mono.Now())
	e.ReportSearchCosts(s.chargeWork)
	s.noteACL(e)
	s.routes.Store(e.Routes())
	s.countAttempts(e, a)
	s.pushes.applied(a)
	s.awaits.applied(a.Outcome.Events)
}

// Restored implements replica.Sink. It interrupts all bound sessions, because they have missed events.
func (s *Server) Restored(e *engine.Engine) {
	s.noteACL(e)
	s.routes.Store(e.Routes())
	s.pushes.interruptAll()
}

// leader returns the current leader, or nil if none is known.
func (s *Server) leader() *lockstepv1.Member {
	node, address := s.raft.Leader()
	if node == "" {
		return nil
	}
	return &lockstepv1.Member{Node: node, Address: address, Voter: true}
}

// nodes returns the members of the cluster.
func (s *Server) nodes() []*lockstepv1.Member {
	var out []*lockstepv1.Member
	for _, m := range s.cluster.Members() {
		out = append(out, &lockstepv1.Member{Node: m.GetNode(), Address: m.GetAddress(), Voter: m.GetVoter()})
	}
	return out
}

// Welcome returns the first message on every stream. A node restored from a backup reports no leader until a majority
// has its data. Clients would otherwise adopt its epoch (the generation that a restore starts), and reject the live cluster.
func (s *Server) Welcome() *lockstepv1.Welcome {
	if s.raft == nil {
		return &lockstepv1.Welcome{}
	}
	leader := s.leader()
	if leader.GetNode() == s.id.Node && s.cluster.NotReadyReason() != nil {
		leader = nil
	}
	return &lockstepv1.Welcome{Leader: leader, Members: s.nodes(), LoadLevel: s.conns.load(), Federation: s.federation()}
}

// Connections returns the number of direct and relayed client connections that have open streams or
// bound sessions.
func (s *Server) Connections() (direct, relayed int) { return s.conns.count() }

// Requests returns the number of requests received directly from clients, excluding heartbeats.
func (s *Server) Requests() uint64 { return s.requests.Load() }

// FailedValidations returns the number of Validate requests for grants that were no longer held.
func (s *Server) FailedValidations() uint64 { return s.failedValidations.Load() }
