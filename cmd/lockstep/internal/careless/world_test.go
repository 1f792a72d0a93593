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
	"lockstep/internal/clientapi"
	"lockstep/internal/clientext"
	"lockstep/transport"
)

const federationName = "shop"

var (
	clusterNames = []string{"a", "b", "c"}
	// The tags keep a job's nested lock in the same slot as its outer lock.
	lockPaths = []string{"/orders/{1}", "/orders/{2}", "/jobs/{1}", "/misc/{1}"}
)

// runReport is the outcome of a run. It is safe for concurrent use while the run lasts.
type runReport struct {
	mu               sync.Mutex
	transcript       []string
	reachedScenarios map[string]bool
	// violatedCheck is the first check that failed. The transcript ends there.
	violatedCheck string
}

func (r *runReport) logf(format string, args ...any) {
	r.appendToTranscript("", fmt.Sprintf(format, args...))
}

func (r *runReport) failf(check, format string, args ...any) {
	r.appendToTranscript(check, "VIOLATION of "+check+": "+fmt.Sprintf(format, args...))
}

func (r *runReport) appendToTranscript(violated, line string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.violatedCheck == "" {
		r.transcript = append(r.transcript, time.Now().Format("04:05.000 ")+line)
		r.violatedCheck = violated
	}
}

func (r *runReport) hasViolation() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.violatedCheck != ""
}

func (r *runReport) markReached(scenario string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.reachedScenarios[scenario] = true
}

// testWorld is the state of one run. Only the test's goroutine changes it, except through the checker.
type testWorld struct {
	*safetyChecker
	t                      *testing.T
	rand                   *rand.Rand
	tempDir                string
	configListsAllClusters bool

	sites                []*clusterSite
	currentSiteByCluster map[string]*clusterSite
	// lastTargetCluster is the cluster targeted by the last step. The next step is likely to target it again.
	lastTargetCluster string
	backupsByCluster  map[string][]savedBackup
	// commandHistory holds the earlier commands that used no confirmation flags.
	commandHistory []operatorCommand
	// hasStalledCommand is set while a command is waiting for other steps.
	hasStalledCommand bool

	appNetwork    transport.Network
	jobs          []*lockingJob
	clientCounter atomic.Uint64
	goroutines    sync.WaitGroup
}

func newWorld(t *testing.T, seed int, r *runReport) *testWorld {
	return &testWorld{
		safetyChecker: newSafetyChecker(r), t: t, rand: rand.New(rand.NewPCG(uint64(seed), 0)),
		tempDir: t.TempDir(), configListsAllClusters: seed%2 == 0,
		currentSiteByCluster: map[string]*clusterSite{}, lastTargetCluster: "a", backupsByCluster: map[string][]savedBackup{},
	}
}

func (w *testWorld) close() {
	w.stopJobs(lockPaths...)
	w.goroutines.Wait()
}

func (w *testWorld) oneChanceIn(n int) bool { return w.rand.IntN(n) == 0 }

func pickRandom[T any](w *testWorld, from ...T) T { return from[w.rand.IntN(len(from))] }

func filter[T any](all []T, keep func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(all), func(item T) bool { return !keep(item) })
}

func (w *testWorld) randomClusterName() string {
	if w.oneChanceIn(2) {
		w.lastTargetCluster = pickRandom(w, clusterNames...)
	}
	return w.lastTargetCluster
}

// randomSite returns a site that the operator might use by mistake.
func (w *testWorld) randomSite() *clusterSite {
	return pickRandom(w, filter(w.sites, func(s *clusterSite) bool { return !s.retired })...)
}

// pickCommandSite returns the site to run a command against. It usually picks a sensible one so
// that runs make progress.
func (w *testWorld) pickCommandSite() *clusterSite {
	if healthy := filter(w.sites, (*clusterSite).isHealthy); len(healthy) > 0 && !w.oneChanceIn(4) {
		return pickRandom(w, healthy...)
	}
	return w.randomSite()
}

func (w *testWorld) currentSites() []*clusterSite {
	return filter(w.sites, func(s *clusterSite) bool { return w.currentSiteByCluster[s.Name()] == s })
}

func (w *testWorld) writeFile(name, text string) string {
	path := filepath.Join(w.tempDir, name)
	require.NoError(w.t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

// connect opens a client for a site. It is safe to call from any goroutine.
func (w *testWorld) connect(ctx context.Context, s *clusterSite, cfg clientapi.Config, deps clientapi.Deps) (*client.Client, error) {
	deps.Clocks, deps.Rand = s.Clocks(), rand.New(rand.NewPCG(w.clientCounter.Add(1), 0))
	return clientext.New(ctx, cfg, deps)
}

// withClient connects to a site and calls use. It does nothing if the connection fails.
func (w *testWorld) withClient(s *clusterSite, network transport.Network, use func(context.Context, *client.Client)) {
	ctx, cancel := context.WithTimeout(w.t.Context(), 2*time.Second)
	defer cancel()
	c, err := w.connect(ctx, s, clientapi.DefaultConfig(s.Address(s.CurrentLeader())), clientapi.Deps{Network: network})
	if err == nil {
		use(ctx, c)
		w.goroutines.Go(func() { _ = c.Close() })
	}
}
