package nodes

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/trace"

	"lockstep/api/capacity"
	"lockstep/api/health"
	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/nodes/audit"
	"lockstep/nodes/group/detector"
	"lockstep/nodes/group/leadership"
	"lockstep/nodes/group/raftwire"
	"lockstep/nodes/group/replica"
	"lockstep/nodes/group/watch"
	"lockstep/nodes/identity"
	"lockstep/nodes/peerrpc"
	"lockstep/nodes/peers"
	"lockstep/nodes/serve"
	"lockstep/nodes/spans"
	"lockstep/nodes/splitbrain"
	"lockstep/transport"
	"lockstep/transport/clocks"
)

// Deps holds the dependencies of a Node. A field is required unless its comment allows nil.
type Deps struct {
	Network transport.Network
	// Stores must be open and must not be shared. The node does not close them.
	Stores raftwire.Stores
	Clocks clocks.Clocks
	// Rand must not be shared. It is only used during New.
	Rand   *rand.Rand
	Logger *slog.Logger
	// TracerProvider, if not nil, receives spans while this node is the leader. It must not block.
	TracerProvider trace.TracerProvider
	// ApplySink, if not nil, receives every applied entry before its effects become visible to clients.
	ApplySink replica.ApplySink
	// Certificates, if not nil, returns the certificates that the network uses. The node only reports them.
	Certificates func() *lockstepv1.Certificates
	// FreeDiskBytes, if not nil, returns the free space on the node's disk, in bytes. The node only reports it.
	FreeDiskBytes func() (uint64, error)
	// HostProblems, if not nil, reports problems with disks and other caller-managed resources. It must not block.
	HostProblems func() health.Problems
	// Observer, if not nil, collects metrics.
	Observer MetricsObserver
	// AuditLog, if not nil, is the node's audit log. The node does not close it.
	AuditLog audit.Log
	// OnCreateCluster, if not nil, is called before the node writes the first log entry of a new cluster.
	OnCreateCluster func()
	// OnLeaderTransfer, if not nil, is called before the node tries to transfer leadership, for any reason.
	OnLeaderTransfer func()
	// WriteBugReport, if not nil, writes a bug report on request. It is never called concurrently.
	WriteBugReport func(io.Writer) error
	// OnPanic, if not nil, is called when a request handler panics. The node logs the panic and keeps
	// running. Tests and the simulator use this hook to fail.
	OnPanic func(what string)
	// Halt must stop the process immediately and must not return. It is called when the node cannot
	// continue safely, for example because a store failed or a log entry cannot be applied. For disk
	// problems, reason is a *raftwire.StoreError or ErrDiskDisabled.
	Halt func(reason error)
}

// Node is a single Lockstep server. It is safe for concurrent use.
type Node struct {
	cfg  Config
	deps Deps

	replica       *replica.Replica
	watchHub      *watch.Hub
	leaderTracker *leadership.Tracker
	peers         *peers.Manager
	peerRPC       *peerrpc.Endpoint
	server        *serve.Server
	// splitBrainMonitor collects evidence of a split brain from the peer manager, the identity manager and
	// replica comparisons.
	splitBrainMonitor *splitbrain.Monitor
	// raft, identity and failureDetector are set when Run has opened them.
	raft            atomic.Pointer[raftwire.Raft]
	identity        atomic.Pointer[identity.Manager]
	failureDetector atomic.Pointer[detector.Detector]
	// rand generates the identity of a new disk.
	rand *rand.Rand
	// membershipLock serializes membership changes. It is a channel because simulated time cannot advance
	// while a goroutine is blocked on a mutex.
	membershipLock chan struct{}
	// startedAt is written once, before running is set.
	startedAt         time.Time
	running           atomic.Bool
	listenerClosed    atomic.Bool
	maxClusterVersion atomic.Uint32

	lifetimeCtx    context.Context
	cancelLifetime context.CancelFunc
}

// New creates a node. Call Run to start it.
func New(cfg Config, deps Deps) (*Node, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	if err := deps.validate(); err != nil {
		return nil, err
	}
	n := &Node{cfg: cfg, deps: deps, membershipLock: make(chan struct{}, 1)}
	n.SetMaxClusterVersion(engine.MaxClusterVersion)
	n.lifetimeCtx, n.cancelLifetime = context.WithCancel(context.Background())
	if err := n.buildComponents(); err != nil {
		n.cancelLifetime()
		return nil, err
	}
	return n, nil
}

func (d Deps) validate() error {
	if d.Network == nil || d.Stores.Log == nil || d.Stores.Stable == nil || d.Stores.Snapshots == nil ||
		d.Clocks.Mono == nil || d.Clocks.Boot == nil || d.Clocks.Wall == nil || d.Rand == nil || d.Logger == nil || d.Halt == nil {
		return errors.New("nodes: a dependency is missing")
	}
	return nil
}

// buildComponents creates the node's components. Sinks are notified in subscription order, and the leadership
// tracker must run before any sink that reports an entry's effects.
func (n *Node) buildComponents() error {
	cfg, deps := n.cfg, n.deps
	n.rand = rand.New(rand.NewPCG(deps.Rand.Uint64(), deps.Rand.Uint64()))
	var err error
	n.replica, err = replica.New(cfg.engineConfig(), deps.Logger, deps.Halt)
	if err != nil {
		return err
	}
	if deps.ApplySink != nil {
		n.replica.Subscribe(deps.ApplySink)
	}
	n.splitBrainMonitor = splitbrain.New(cfg.Node, deps.Logger)
	n.peers, err = peers.New(cfg.peersConfig(), peers.Deps{
		Network: deps.Network, Clocks: deps.Clocks, Rand: deps.Rand, Logger: deps.Logger,
		NewWelcome: func() *lockstepv1.Welcome { return n.server.NewWelcome() }, Epoch: n.replica.Epoch,
		RevocationReason: n.CheckCertificateRevoked, OnNonMemberRejected: n.auditNonMemberRejection,
		IsOperator: n.mayUseOperatorReserve, OnDuplicateProcess: n.splitBrainMonitor.RecordDuplicateProcess,
	})
	if err != nil {
		return err
	}
	leaderCfg := leadership.Config{Proposer: cfg.Proposer, QuorumCheck: cfg.QuorumCheck, FirstToken: cfg.FirstToken}
	leaderCfg.Federation, leaderCfg.Cluster = cfg.Federation, cfg.Cluster
	n.leaderTracker = leadership.New(cfg.Node, leaderCfg, leadership.Deps{
		VoterClient: raftVoterClient{n}, Clocks: deps.Clocks, Logger: deps.Logger, Observer: deps.Observer,
		OnLeaderChange: func() { n.server.OnLeaderChange() }, IsOperator: n.mayUseOperatorReserve,
	})
	n.replica.Subscribe(n.leaderTracker)
	if deps.Observer != nil {
		n.replica.Subscribe(leaderObserverSink{n.leaderTracker, deps.Observer})
	}
	var tracer *spans.Tracer
	if deps.TracerProvider != nil {
		tracer = spans.New(deps.TracerProvider, deps.Clocks, func() bool { return n.leaderTracker.Current() != nil })
		n.replica.Subscribe(tracer)
	}
	n.server = serve.New(serve.Deps{
		Identity: serve.NodeIdentity{Node: cfg.Node, Cluster: cfg.Cluster, Version: cfg.Version, Federation: cfg.Federation},
		Replica:  n.replica, LeaderTracker: n.leaderTracker, Peers: n.peers, Membership: n, AccessControl: n,
		Clocks: deps.Clocks, Logger: deps.Logger, IncludeStatusCounts: deps.Observer != nil, StopCh: n.lifetimeCtx.Done(),
		InitialConnID: deps.Rand.Uint64() >> 1, Certificates: deps.Certificates, AuditLog: deps.AuditLog, OnPanic: deps.OnPanic,
		FreeDiskBytes: deps.FreeDiskBytes, HeartbeatTimeout: cfg.HeartbeatTimeout, SplitBrainMonitor: n.splitBrainMonitor,
		RequestMeter: n.RequestMeter(), WriteBugReport: deps.WriteBugReport, Tracer: tracer,
		HealthProblems: n.HealthProblems, AlertIgnoredPaths: cfg.AlertIgnoredPaths,
	})
	if deps.AuditLog != nil {
		n.replica.Subscribe(deps.AuditLog)
	}
	n.watchHub, err = watch.New(cfg.WatchConfig)
	if err != nil {
		return err
	}
	n.replica.Subscribe(n.watchHub)
	n.AddCapacitySource(n.peers.MeasureCapacity)
	n.AddCapacitySource(func(r capacity.UsageReport) { n.watchHub.MeasureCapacity(r, n.server.ACL()) })
	n.peers.RegisterHandler(lockstepv1.Hello_KIND_CLIENT, transport.PurposeWatch, n.serveWatches)
	n.peerRPC = peerrpc.New(n.lifetimeCtx, n.peers, peerRequestHandler{n.server, n}, deps.Logger)
	return nil
}

// Status returns the node's view of itself and the cluster.
func (n *Node) Status() *lockstepv1.Status {
	if n.raft.Load() == nil {
		return &lockstepv1.Status{
			Node: n.cfg.Node, Version: n.cfg.Version, Cluster: n.cfg.Cluster, Epoch: n.cfg.Epoch, Role: raftwire.StateStopped.String(),
			Problems: n.HealthProblems().ToProto(),
		}
	}
	status := n.server.Status()
	serve.RedactCapacityNames(status) // the admin HTTP server is not limited to operators
	return status
}

// ClusterID returns the node's cluster ID, or "" if it has not joined a cluster yet. It must only be
// called after Run has opened Raft.
func (n *Node) ClusterID() string { return n.identity.Load().ClusterID() }
