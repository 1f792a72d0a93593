package workload

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"sync"
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/chaos/fault"
	"lockstep/chaos/plan"
	"lockstep/client"
	"lockstep/internal/clientapi"
	"lockstep/linearizability/history"
	"lockstep/transport"
	"lockstep/transport/clocks"
)

// Config identifies a client process.
type Config struct {
	// Plan is the run's plan.
	Plan plan.Plan
	// ClientName is the process's name in the plan, such as "c1".
	ClientName string
	// Incarnation starts at 1 and increases with each restart.
	Incarnation int
}

// Deps holds a process's dependencies. DialHTTP, DialRedis, AllowBurst, IsNodeServing,
// RunsFinalAPICheck, OnClientIdle and OnSessionIdle are optional.
type Deps struct {
	// OpenClient is retried on failure. If pinnedNode is set, the client must connect to that node
	// exclusively.
	OpenClient func(ctx context.Context, pinnedNode string) (*client.Client, error)
	// AllowBurst, if set, is called before a GatewayBurst step sends its requests to a node. If it returns false,
	// the step picks a different node.
	AllowBurst func(node string) bool
	// IsNodeServing reports whether a node is healed and can currently reach the leader.
	// RunsFinalAPICheck reports whether this process runs the check (see plan.Settings.FinalAPICheck).
	// Both block until the cluster is healed.
	IsNodeServing     func(node string) bool
	RunsFinalAPICheck func() bool
	// DialHTTP connects to a node's HTTP API using "http/1.1" or "h2". If it is nil, leases use the Go
	// client and HTTP session steps are skipped.
	DialHTTP func(ctx context.Context, node, protocol string) (net.Conn, error)
	// Principal is the client's identity, which is only needed for HTTP. Now returns the true time.
	Principal string
	Now       func() time.Duration
	// DialRedis connects to a node's Redis port. If it is nil, Redis steps are skipped.
	DialRedis func(ctx context.Context, node string) (net.Conn, error)
	// Network is the network that the client uses.
	Network transport.Network
	// NodeAddress returns the address at which clients reach a node.
	NodeAddress func(node string) string
	// Clocks are the process's own clocks.
	Clocks clocks.Clocks
	// Rand is the source of randomness. It is not shared with other processes.
	Rand *rand.Rand
	// Recorder receives history events. Unless it is a BackdatingRecorder, the process must not be paused
	// before an event has been assigned its sequence number.
	Recorder history.Recorder
	// NextOpID returns an operation number that is unique within the run.
	NextOpID func() uint64
	// Credentials and the resources behind WriteResource are shared by all processes.
	Credentials   CredentialStore
	WriteResource WriteFunc
	// Commands come from the nemesis. None may be sent while the process is paused.
	Commands <-chan fault.ClientCommand
	// HealedCh is closed when the safety phase ends.
	HealedCh <-chan struct{}
	// OnClientIdle, if not nil, is called when all workers are done. The client stays open until it returns.
	OnClientIdle func(*client.Client)
	// OnSessionIdle, if set, is called after healing, just before closing a session whose workers have finished.
	OnSessionIdle func(*client.Session)
	// CrashProcess kills the process and does not return.
	CrashProcess func()
}

// BackdatingRecorder is a Recorder for real processes, which the OS can pause at any point. It timestamps a
// successful validity check with the time just before the check. This is sound because a grant that is
// still valid was also valid at that earlier time.
type BackdatingRecorder interface {
	history.Recorder
	// Timestamp returns the true time.
	Timestamp() time.Duration
	// RecordAt records an event at an earlier time.
	RecordAt(at time.Duration, e history.Event)
}

// ErrIncompleteConfig is returned by Run if a dependency is missing, or if the plan has no such process.
var ErrIncompleteConfig = errors.New("workload: incomplete configuration")

func (d Deps) hasRequiredFields() bool {
	return d.OpenClient != nil && d.Network != nil && d.NodeAddress != nil && d.Now != nil &&
		d.Clocks.Mono != nil && d.Clocks.Boot != nil && d.Rand != nil && d.Recorder != nil &&
		d.NextOpID != nil && d.Credentials != nil && d.WriteResource != nil && d.Commands != nil && d.HealedCh != nil && d.CrashProcess != nil
}

// Run executes one client's steps and returns nil when all workers are done. After the safety phase,
// workers finish their current operation, release their grants and verify that their locks can be
// acquired again. If ctx is canceled first, Run closes the client and returns the cause.
func Run(ctx context.Context, cfg Config, deps Deps) error {
	specs := cfg.Plan.WorkersOf(cfg.ClientName)
	if !deps.hasRequiredFields() || len(specs) == 0 {
		return ErrIncompleteConfig
	}
	p := newClientProcess(cfg, deps, "" /* pinnedNode */)
	workers := p.createWorkers(specs)
	p.runWithClient(ctx, func() {
		runConcurrently(workers, func(i int) { workers[i].run(ctx) })
		p.runFinalAPICheck(ctx)
	})
	return context.Cause(ctx)
}

// newClientProcess returns a process that has not connected yet. If pinnedNode is set, the process
// connects only to that node.
func newClientProcess(cfg Config, deps Deps, pinnedNode string) *clientProcess {
	p := &clientProcess{
		cfg: cfg, deps: deps, pinnedNode: pinnedNode, monoClock: deps.Clocks.Mono, recorder: deps.Recorder,
		endedSessions: map[clusterSessionID]bool{},
	}
	p.backdatingRecorder, _ = deps.Recorder.(BackdatingRecorder)
	p.validityTracker = newValidityTracker(p)
	for _, n := range cfg.Plan.Settings.Nodes() {
		p.nodeNames = append(p.nodeNames, n.Name)
	}
	if pinnedNode != "" {
		p.nodeNames = []string{pinnedNode}
	}
	return p
}

// runWithClient opens the client, calls work, and closes the client.
func (p *clientProcess) runWithClient(ctx context.Context, work func()) {
	if p.openClient(ctx) != nil {
		return
	}
	lifetime, endLifetime := context.WithCancel(ctx)
	if p.deps.DialHTTP != nil && p.cfg.Plan.UsesHTTP() {
		for i := range p.cfg.Plan.Settings.Clusters {
			p.httpClients = append(p.httpClients, p.newHTTPClient(lifetime, i))
		}
	}
	var background sync.WaitGroup
	background.Go(func() { p.validityTracker.runScheduledChecks(lifetime) })
	background.Go(func() { p.handleNemesisCommands(ctx, lifetime) })
	if p.pinnedNode == "" {
		p.setInitialNamespaceRules(ctx)
	}
	// On shutdown, close the client without waiting for the workers.
	closed := make(chan struct{})
	stopCloseOnCancel := context.AfterFunc(ctx, func() {
		p.closeClient()
		close(closed)
	})
	work()
	endLifetime()
	if p.deps.OnClientIdle != nil && ctx.Err() == nil {
		background.Wait()
		p.deps.OnClientIdle(p.client)
	}
	if stopCloseOnCancel() {
		p.closeClient()
	} else {
		<-closed
	}
	background.Wait()
	p.eventConsumerWG.Wait()
}

// clientProcess is one incarnation of a client process.
type clientProcess struct {
	cfg       Config
	deps      Deps
	monoClock clockwork.Clock
	recorder  history.Recorder
	// backdatingRecorder is the same as recorder, or nil if that is not a BackdatingRecorder.
	backdatingRecorder BackdatingRecorder
	client             *client.Client
	// httpClients has a client for each cluster. It is nil if the plan or the target has no HTTP API.
	httpClients []*httpClient
	// nodeNames lists the nodes that HTTP and Redis requests may be sent to.
	nodeNames       []string
	pinnedNode      string
	validityTracker *validityTracker
	eventConsumerWG sync.WaitGroup

	mu sync.Mutex
	// endedSessions holds the sessions that this process has ended itself.
	endedSessions map[clusterSessionID]bool
	// tempWorkerCount is used to give temporary workers unique names.
	tempWorkerCount int
}

const (
	connectRetryDelay = 250 * time.Millisecond
	// minBackoff and maxBackoff are the range of the exponential backoff after unsuccessful steps.
	minBackoff = 2 * time.Millisecond
	maxBackoff = 500 * time.Millisecond
)

// openClient connects, and retries until it succeeds.
func (p *clientProcess) openClient(ctx context.Context) error {
	for {
		c, err := p.deps.OpenClient(ctx, p.pinnedNode)
		if err == nil {
			p.client = c
			return nil
		}
		if !p.sleep(ctx, connectRetryDelay) {
			return context.Cause(ctx)
		}
	}
}

func (p *clientProcess) createWorkers(specs []plan.Worker) []*worker {
	sessionsByOwner := map[string]*workerSession{}
	for _, s := range specs {
		if s.SessionOwner == "" {
			sessionsByOwner[s.Name] = newWorkerSession(p, s.FullName())
		}
	}
	var workers []*worker
	for _, s := range specs {
		w := &worker{
			clientProcess: p, spec: s, name: s.FullName(), workerSession: sessionsByOwner[s.Name], versionsByPath: map[string]client.Version{},
		}
		if s.SessionOwner != "" {
			// Fall back to a separate session if the referenced worker does not exist or is itself sharing one.
			w.workerSession = sessionsByOwner[s.SessionOwner]
			if w.workerSession == nil {
				w.workerSession = newWorkerSession(p, w.name)
			}
		}
		w.workerSession.refCount.Add(1)
		workers = append(workers, w)
	}
	return workers
}

// closeClient closes the client, which invalidates all grants.
func (p *clientProcess) closeClient() {
	op := p.recordCall(history.Call{Worker: p.nextTempWorkerName(), Operation: history.OpCloseClient})
	_ = p.client.Close() // never fails
	p.recordReturn(op, history.Return{Outcome: history.OutcomeOK})
	p.validityTracker.checkAllGrants()
}

func (p *clientProcess) nextTempWorkerName() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.tempWorkerCount++
	return p.cfg.ClientName + "/x" + itoa(p.cfg.Incarnation) + p.pinnedNode + "." + itoa(p.tempWorkerCount)
}

// recordCall records the start of an operation and returns the operation ID.
func (p *clientProcess) recordCall(c history.Call) uint64 {
	c.Op, c.Client = p.deps.NextOpID(), p.cfg.ClientName
	if !p.cfg.Plan.Settings.Federated() {
		c.Cluster = ""
	}
	p.recorder.Record(c)
	return c.Op
}

// callWithSession adds the session to a call record. s is nil if the client picks the session.
func callWithSession(s *client.Session, c history.Call) history.Call {
	if s == nil {
		return c
	}
	c.Session = uint64(s.ID())
	c.Cluster = clientapi.Of(s).Credential().Cluster
	return c
}

func (p *clientProcess) recordReturn(op uint64, r history.Return) {
	r.Op = op
	p.recorder.Record(r)
}

func (p *clientProcess) recordError(op uint64, operation history.Operation, err error) {
	r := history.Return{Detail: err.Error()}
	r.Outcome, r.Error = classifyError(operation, err)
	p.recordReturn(op, r)
}

// recordOutcome records the outcome of an operation with no return value and reports whether it succeeded.
func (p *clientProcess) recordOutcome(op uint64, operation history.Operation, err error) bool {
	if err != nil {
		p.recordError(op, operation, err)
		return false
	}
	p.recordReturn(op, history.Return{Outcome: history.OutcomeOK})
	return true
}

// sleep waits for d on the process's clock. It returns false if ctx is done first.
func (p *clientProcess) sleep(ctx context.Context, d time.Duration) bool {
	return p.sleepOrWake(ctx, d, nil, nil)
}

// sleepOrWake waits for d on the process's clock. It returns false if ctx is done first, or one of
// the channels is closed.
func (p *clientProcess) sleepOrWake(ctx context.Context, d time.Duration, wake1, wake2 <-chan struct{}) bool {
	if d <= 0 {
		return true
	}
	timer := p.monoClock.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.Chan():
		return true
	case <-wake1:
	case <-wake2:
	case <-ctx.Done():
	}
	return false
}

// backoffDelay returns a jittered exponential delay for the nth retry.
func (p *clientProcess) backoffDelay(n int) time.Duration {
	d := min(minBackoff<<min(n, 16), maxBackoff)
	p.mu.Lock()
	defer p.mu.Unlock()
	return d/2 + time.Duration(p.deps.Rand.Int64N(int64(d/2)+1))
}

func (p *clientProcess) randIntN(n int) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.deps.Rand.IntN(n)
}

func (p *clientProcess) isHealed() bool {
	select {
	case <-p.deps.HealedCh:
		return true
	default:
		return false
	}
}

// sleepUnlessHealed is like sleep, but also returns false when the safety phase ends.
func (p *clientProcess) sleepUnlessHealed(ctx context.Context, d time.Duration) bool {
	return !p.isHealed() && ctx.Err() == nil && p.sleepOrWake(ctx, d, p.deps.HealedCh, nil)
}

// defaultSessionTTL is shorter than the client's default, so that default sessions expire within a run.
const defaultSessionTTL = 10 * time.Second

// ClientConfig builds a client configuration from the plan's settings.
func ClientConfig(s plan.Settings, cluster, agent string, endpoints []string) clientapi.Config {
	cfg := clientapi.DefaultConfig(endpoints...)
	cfg.Cluster = cluster
	cfg.Agent = agent
	cfg.TTL = defaultSessionTTL
	cfg.Connections = s.ClientConnections
	cfg.NearestReads = s.ReadFromNearestNode
	cfg.DialTimeout = s.DialTimeout
	cfg.RequestTimeout = s.RequestTimeout
	cfg.ResponseTimeout = s.ResponseTimeout
	cfg.BackoffMin, cfg.BackoffMax = s.BackoffMin, s.BackoffMax
	return cfg
}
