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
	// Client is the process's name in the plan, such as "c1".
	Client string
	// Incarnation starts at 1 and increases with each restart.
	Incarnation int
}

// Deps holds a process's dependencies. HTTP, Redis, Rushes, Serves, Tours, Idle and IdleSession are optional.
type Deps struct {
	// Open creates the client and is retried on failure. If the "only" argument is set, the client must
	// connect to that node exclusively.
	Open func(ctx context.Context, only string) (*client.Client, error)
	// Rushes, if set, is called before a GatewayBurst step sends its requests to a node. If it returns false,
	// the step picks a different node.
	Rushes func(node string) bool
	// Serves reports whether a node is healed and can currently reach the leader. Tours reports whether this
	// process runs the final API check (see plan.Settings.FinalAPICheck). Both block until the cluster is healed.
	Serves func(node string) bool
	Tours  func() bool
	// HTTP connects to a node's HTTP API using "http/1.1" or "h2". If it is nil, leases use the Go
	// client and HTTP session steps are skipped.
	HTTP func(ctx context.Context, node, protocol string) (net.Conn, error)
	// Principal is the client's identity, which is only needed for HTTP. Now returns the true time.
	Principal string
	Now       func() time.Duration
	// Redis connects to a node's Redis port. If it is nil, Redis steps are skipped.
	Redis func(ctx context.Context, node string) (net.Conn, error)
	// Network is the network that the client uses.
	Network transport.Network
	// Address returns the address at which clients reach a node.
	Address func(node string) string
	// Clocks are the process's own clocks.
	Clocks clocks.Clocks
	// Rand is the source of randomness. It is not shared with other processes.
	Rand *rand.Rand
	// Record receives history events. Unless it implements Backdating, the process must not be paused
	// before an event has been assigned its sequence number.
	Record history.Recorder
	// NextOp returns an operation number that is unique within the run.
	NextOp func() uint64
	// Board and the resources behind Act are shared by all processes.
	Board Board
	Act   Act
	// Orders delivers orders from the nemesis. None may be sent while the process is paused.
	Orders <-chan fault.ClientCommand
	// Healed is closed when the safety phase ends.
	Healed <-chan struct{}
	// Idle, if not nil, is called when all workers are done. The client stays open until it returns.
	Idle func(*client.Client)
	// IdleSession, if set, is called after healing, just before closing a session whose workers have finished.
	IdleSession func(*client.Session)
	// Crash kills the process and does not return.
	Crash func()
}

// Backdating is a Recorder for real processes, which the OS can pause at any point. It timestamps a
// successful validity check with the time just before the check. This is sound because a grant that is
// still valid was also valid at that earlier time.
type Backdating interface {
	history.Recorder
	// Moment returns the true time.
	Moment() time.Duration
	// RecordAt records an event at an earlier moment.
	RecordAt(moment time.Duration, e history.Event)
}

// ErrMissing is returned by Run if a dependency is missing, or if the plan has no such process.
var ErrMissing = errors.New("workload: incomplete configuration")

func (d Deps) complete() bool {
	return d.Open != nil && d.Network != nil && d.Address != nil && d.Now != nil &&
		d.Clocks.Mono != nil && d.Clocks.Boot != nil && d.Rand != nil && d.Record != nil &&
		d.NextOp != nil && d.Board != nil && d.Act != nil && d.Orders != nil && d.Healed != nil && d.Crash != nil
}

// Run executes one client's steps and returns nil when all workers are done. After the safety phase,
// workers finish their current operation, release their grants and verify that their locks can be
// acquired again. If ctx is canceled first, Run closes the client and returns the cause.
func Run(ctx context.Context, cfg Config, deps Deps) error {
	workers := cfg.Plan.WorkersOf(cfg.Client)
	if !deps.complete() || len(workers) == 0 {
		return ErrMissing
	}
	p := newProcess(cfg, deps, "" /* only */)
	team := p.createWorkers(workers)
	p.run(ctx, func() {
		together(team, func(i int) { team[i].run(ctx) })
		p.tour(ctx)
	})
	return context.Cause(ctx)
}

// newProcess returns a process that has not connected yet. If the last argument names a node, the
// process connects only to that node.
func newProcess(cfg Config, deps Deps, only string) *process {
	p := &process{cfg: cfg, deps: deps, only: only, mono: deps.Clocks.Mono, record: deps.Record, ended: map[sessionID]bool{}}
	p.backdating, _ = deps.Record.(Backdating)
	p.validities = newValidities(p)
	for _, n := range cfg.Plan.Settings.Nodes() {
		p.nodes = append(p.nodes, n.Name)
	}
	if only != "" {
		p.nodes = []string{only}
	}
	return p
}

// run opens the client, calls work, and closes the client.
func (p *process) run(ctx context.Context, work func()) {
	if p.open(ctx) != nil {
		return
	}
	life, end := context.WithCancel(ctx)
	if p.deps.HTTP != nil && p.cfg.Plan.UsesHTTP() {
		for i := range p.cfg.Plan.Settings.Clusters {
			p.http = append(p.http, p.newHTTPClient(life, i))
		}
	}
	var beside sync.WaitGroup
	beside.Go(func() { p.validities.run(life) })
	beside.Go(func() { p.runOrders(ctx, life.Done()) })
	if p.only == "" {
		p.setInitialRules(ctx)
	}
	// On shutdown, close the client without waiting for the workers.
	closed := make(chan struct{})
	finished := context.AfterFunc(ctx, func() {
		p.close()
		close(closed)
	})
	work()
	end()
	if p.deps.Idle != nil && ctx.Err() == nil {
		beside.Wait()
		p.deps.Idle(p.client)
	}
	if finished() {
		p.close()
	} else {
		<-closed
	}
	beside.Wait()
	p.listening.Wait()
}

// process is one incarnation of a client process.
type process struct {
	cfg    Config
	deps   Deps
	mono   clockwork.Clock
	record history.Recorder
	// backdating is the same recorder as record, or nil if it does not implement Backdating.
	backdating Backdating
	client     *client.Client
	// http has a client for each cluster. It is nil if the plan or the target has no HTTP API.
	http []*httpClient
	// nodes lists the nodes that HTTP and Redis requests may be sent to.
	nodes []string
	only  string
	// validities checks which grants are valid.
	validities *validities
	// listening tracks the goroutines that consume session and watch events.
	listening sync.WaitGroup

	mu sync.Mutex
	// ended holds the sessions that this process has ended itself.
	ended map[sessionID]bool
	// hands counts the temporary workers, and is used to give them unique names.
	hands int
}

const (
	// openPause is the pause between attempts to connect.
	openPause = 250 * time.Millisecond
	// minPause and maxPause are the range of the exponential backoff after unsuccessful steps.
	minPause = 2 * time.Millisecond
	maxPause = 500 * time.Millisecond
)

// open connects, and retries until it succeeds.
func (p *process) open(ctx context.Context) error {
	for {
		c, err := p.deps.Open(ctx, p.only)
		if err == nil {
			p.client = c
			return nil
		}
		if !p.sleep(ctx, openPause) {
			return context.Cause(ctx)
		}
	}
}

// createWorkers creates the workers and assigns their session slots.
func (p *process) createWorkers(specs []plan.Worker) []*worker {
	slots := map[string]*slot{}
	for _, s := range specs {
		if s.UsesSessionOf == "" {
			slots[s.Name] = newSlot(p, s.FullName())
		}
	}
	var workers []*worker
	for _, s := range specs {
		w := &worker{process: p, spec: s, name: s.FullName(), slot: slots[s.Name], versions: map[string]client.Version{}}
		if s.UsesSessionOf != "" {
			// Fall back to a separate slot if the referenced worker does not exist or is itself sharing a slot.
			w.slot = slots[s.UsesSessionOf]
			if w.slot == nil {
				w.slot = newSlot(p, w.name)
			}
		}
		w.slot.users.Add(1)
		workers = append(workers, w)
	}
	return workers
}

// close closes the client, which invalidates all grants.
func (p *process) close() {
	op := p.call(history.Call{Worker: p.extraWorkerName(), Operation: history.OpCloseClient})
	_ = p.client.Close() // never fails
	p.returned(op, history.Return{Outcome: history.OutcomeOK})
	p.validities.pollAll()
}

// extraWorkerName returns the name of a one-off worker outside the plan.
func (p *process) extraWorkerName() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.hands++
	return p.cfg.Client + "/x" + itoa(p.cfg.Incarnation) + p.only + "." + itoa(p.hands)
}

// call records the start of an operation and returns the operation ID.
func (p *process) call(c history.Call) uint64 {
	c.Op, c.Client = p.deps.NextOp(), p.cfg.Client
	if !p.cfg.Plan.Settings.Federated() {
		c.Cluster = ""
	}
	p.record.Record(c)
	return c.Op
}

// in adds the session to a call record. s is nil if the client picks the session.
func in(s *client.Session, c history.Call) history.Call {
	if s == nil {
		return c
	}
	c.Session = uint64(s.ID())
	c.Cluster = clientapi.Of(s).Credential().Cluster
	return c
}

// returned records the end of an operation.
func (p *process) returned(op uint64, r history.Return) {
	r.Op = op
	p.record.Record(r)
}

// failed records that an operation returned an error.
func (p *process) failed(op uint64, operation history.Operation, err error) {
	r := history.Return{Detail: err.Error()}
	r.Outcome, r.Error = classifyError(operation, err)
	p.returned(op, r)
}

// concluded records the outcome of an operation with no return value and reports whether it succeeded.
func (p *process) concluded(op uint64, operation history.Operation, err error) bool {
	if err != nil {
		p.failed(op, operation, err)
		return false
	}
	p.returned(op, history.Return{Outcome: history.OutcomeOK})
	return true
}

// sleep waits for d on the process's clock. It returns false if ctx is done first.
func (p *process) sleep(ctx context.Context, d time.Duration) bool { return p.wait(ctx, d, nil, nil) }

// wait waits for d on the process's clock. It returns false if ctx is done first, or one of the channels is closed.
func (p *process) wait(ctx context.Context, d time.Duration, one, other <-chan struct{}) bool {
	if d <= 0 {
		return true
	}
	timer := p.mono.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.Chan():
		return true
	case <-one:
	case <-other:
	case <-ctx.Done():
	}
	return false
}

// backoff returns a jittered exponential delay for the nth retry.
func (p *process) backoff(n int) time.Duration {
	d := min(minPause<<min(n, 16), maxPause)
	p.mu.Lock()
	defer p.mu.Unlock()
	return d/2 + time.Duration(p.deps.Rand.Int64N(int64(d/2)+1))
}

// draw returns a random number below n.
func (p *process) draw(n int) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.deps.Rand.IntN(n)
}

// healed reports whether the safety phase has ended.
func (p *process) healed() bool {
	select {
	case <-p.deps.Healed:
		return true
	default:
		return false
	}
}

// pause is like sleep, but also returns false when the safety phase ends.
func (p *process) pause(ctx context.Context, d time.Duration) bool {
	return !p.healed() && ctx.Err() == nil && p.wait(ctx, d, p.deps.Healed, nil)
}

// ClientConfig builds a client configuration from the plan's settings.
func ClientConfig(s plan.Settings, cluster, agent string, endpoints []string) client.Config {
	cfg := client.DefaultConfig(endpoints...)
	cfg.Cluster = cluster
	cfg.Agent = agent
	cfg.Connections = s.ClientConnections
	cfg.NearestReads = s.ReadFromNearestNode
	cfg.DialTimeout = s.DialTimeout
	cfg.RequestTimeout = s.RequestTimeout
	cfg.ResponseTimeout = s.ResponseTimeout
	cfg.BackoffMin, cfg.BackoffMax = s.BackoffMin, s.BackoffMax
	return cfg
}
