package careless

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/transport"
)

const federationName = "shop"

var (
	clusterNames = []string{"a", "b", "c"}
	// The tags keep a job's nested lock in the same slot as its outer lock.
	paths = []string{"/orders/{1}", "/orders/{2}", "/jobs/{1}", "/misc/{1}"}
)

// report is the outcome of a run. It is safe for concurrent use while the run lasts.
type report struct {
	mu         sync.Mutex
	transcript []string
	reached    map[string]bool
	// violated is the first check that failed. The transcript ends there.
	violated string
}

func (r *report) logf(format string, args ...any) { r.record("", fmt.Sprintf(format, args...)) }

func (r *report) failf(check, format string, args ...any) {
	r.record(check, "VIOLATION of "+check+": "+fmt.Sprintf(format, args...))
}

func (r *report) record(violated, line string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.violated == "" {
		r.transcript = append(r.transcript, time.Now().Format("04:05.000 ")+line)
		r.violated = violated
	}
}

func (r *report) failed() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.violated != ""
}

func (r *report) reach(situation string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.reached[situation] = true
}

// world is the state of one run. Only the test's goroutine changes it, except through the checker.
type world struct {
	*checker
	t    *testing.T
	rand *rand.Rand
	dir  string
	// configured is set if the operator's configuration lists all clusters.
	configured bool

	sites []*site
	// current maps each cluster name to the site of its newest incarnation.
	current map[string]*site
	// focus is the cluster targeted by the last step. The next step is likely to target it again.
	focus   string
	backups map[string][]savedBackup
	// history holds the earlier commands that used no confirmation flags.
	history []command
	// stalled is set while a command is waiting for other steps.
	stalled bool

	applications transport.Network
	jobs         []*job
	clients      atomic.Uint64
	background   sync.WaitGroup
}

func newWorld(t *testing.T, seed int, r *report) *world {
	return &world{
		checker: newChecker(r), t: t, rand: rand.New(rand.NewPCG(uint64(seed), 0)), dir: t.TempDir(), configured: seed%2 == 0,
		current: map[string]*site{}, focus: "a", backups: map[string][]savedBackup{},
	}
}

func (w *world) close() {
	w.stopJobs(paths...)
	w.background.Wait()
}

func (w *world) oneIn(n int) bool { return w.rand.IntN(n) == 0 }

func pick[T any](w *world, from ...T) T { return from[w.rand.IntN(len(from))] }

func filter[T any](all []T, keep func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(all), func(item T) bool { return !keep(item) })
}

func (w *world) anyName() string {
	if w.oneIn(2) {
		w.focus = pick(w, clusterNames...)
	}
	return w.focus
}

// anySite returns a site that the operator might use by mistake.
func (w *world) anySite() *site {
	return pick(w, filter(w.sites, func(s *site) bool { return !s.retired })...)
}

// home returns the site to run a command against. It usually picks a sensible one so that runs make progress.
func (w *world) home() *site {
	if healthy := filter(w.sites, (*site).healthy); len(healthy) > 0 && !w.oneIn(4) {
		return pick(w, healthy...)
	}
	return w.anySite()
}

func (w *world) currentSites() []*site {
	return filter(w.sites, func(s *site) bool { return w.current[s.Name()] == s })
}

func (w *world) writeFile(name, text string) string {
	path := filepath.Join(w.dir, name)
	require.NoError(w.t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

// connect opens a client for a site. It is safe to call from any goroutine.
func (w *world) connect(ctx context.Context, s *site, cfg client.Config, deps client.Deps) (*client.Client, error) {
	deps.Clocks, deps.Rand = s.Clocks(), rand.New(rand.NewPCG(w.clients.Add(1), 0))
	return client.New(ctx, cfg, deps)
}

// withClient connects to a site and calls use. It does nothing if the connection fails.
func (w *world) withClient(s *site, network transport.Network, use func(context.Context, *client.Client)) {
	ctx, cancel := context.WithTimeout(w.t.Context(), 2*time.Second)
	defer cancel()
	c, err := w.connect(ctx, s, client.DefaultConfig(s.Address(s.CurrentLeader())), client.Deps{Network: network})
	if err == nil {
		use(ctx, c)
		w.background.Go(func() { _ = c.Close() })
	}
}
