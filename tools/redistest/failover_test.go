package redistest

import (
	"flag"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"

	"lockstep/e2e/harness"
)

var runsPerFault = flag.Int("runs", 1, "how often each service gets each fault")

func TestMain(m *testing.M) {
	defer harness.RemoveBinaries()
	m.Run()
}

type libraryResult struct {
	service, fault, library                                   string
	failoverCount, incrementCount, lostIncrements, errorCount int
}

// In short mode, the test only runs against Lockstep and uses fewer faults and counters.
func TestMutualExclusionUnderFaults(t *testing.T) {
	if testing.Short() {
		runFaultMatrix(t, []lockService{lockstepService}, serverFaults[:3])
		return
	}
	results := runFaultMatrix(t, []lockService{lockstepService, redisSentinelService}, serverFaults)
	printResultTable("fault", results, func(r libraryResult) string { return r.fault })
	printResultTable("library", results, func(r libraryResult) string { return r.library })
	assert.True(t, slices.ContainsFunc(results, func(r libraryResult) bool {
		return r.service == redisSentinelService.name && r.lostIncrements > 0
	}),
		"Redis has lost nothing, so these runs do not show that the test can see a loss: raise COUNT")
}

// runFaultMatrix runs each fault against each service and returns the results in order.
func runFaultMatrix(t *testing.T, services []lockService, faults []serverFault) []libraryResult {
	results := make([][]libraryResult, len(faults)*len(services)**runsPerFault)
	t.Run("runs", func(t *testing.T) {
		for i := range results {
			f, s := faults[i/len(services)%len(faults)], services[i%len(services)]
			t.Run(s.name+"/"+f.name, func(t *testing.T) {
				t.Parallel()
				results[i] = runWithFault(t, s, f)
			})
		}
	})
	return slices.Concat(results...)
}

func runWithFault(t *testing.T, s lockService, f serverFault) (results []libraryResult) {
	c := s.start(t)
	b := startBalancer(t, c.writableAddresses)
	w := startWorkers(t, append(librariesForAddress(b.address), javaLibraries(t, b.address)...))
	w.awaitProgress(t, "before the fault")

	leader := c.leaderIndex()
	victim := c.servers[leader]
	if f.targetsFollower {
		victim = c.servers[(leader+1)%len(c.servers)]
	}
	heal := f.inject(t, c, victim)
	harness.Eventually(t, "the balancer's change to other servers", func() bool { return !b.hasBackend(victim.address) })
	w.awaitProgress(t, "during the fault")
	heal()
	w.awaitProgress(t, "after the fault")

	failovers := 0
	if c.leaderIndex() != leader {
		failovers = 1
	}
	for _, r := range w.stopAndCollectResults() {
		r.service, r.fault, r.failoverCount = s.name, f.name, failovers
		results = append(results, r)
		if s.mustNotLoseWrites {
			assert.Zero(t, r.lostIncrements, "%s has lost some of %d increments", r.library, r.incrementCount)
		}
	}
	return results
}

// printResultTable prints Markdown, with one row for each group and service.
func printResultTable(title string, results []libraryResult, groupOf func(libraryResult) string) {
	var groups []string
	for _, r := range results {
		if !slices.Contains(groups, groupOf(r)) {
			groups = append(groups, groupOf(r))
		}
	}
	fmt.Printf("| %s | service | fail-overs | increments | lost | errors seen |\n|---|---|--:|--:|--:|--:|\n", title)
	for _, group := range groups {
		for _, s := range []lockService{redisSentinelService, lockstepService} {
			all := sumResults(slices.DeleteFunc(slices.Clone(results),
				func(r libraryResult) bool { return groupOf(r) != group || r.service != s.name }))
			fmt.Printf("| %s | %s | %d | %d | %d | %d |\n", group, s.name, all.failoverCount, all.incrementCount, all.lostIncrements, all.errorCount)
		}
	}
	fmt.Println()
}

func sumResults(results []libraryResult) (all libraryResult) {
	for _, r := range results {
		all.incrementCount = all.incrementCount + r.incrementCount
		all.lostIncrements, all.errorCount = all.lostIncrements+r.lostIncrements, all.errorCount+r.errorCount
		if r.library == results[0].library { // all libraries in a run share the same failover
			all.failoverCount += r.failoverCount
		}
	}
	return all
}
