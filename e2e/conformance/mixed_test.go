//go:build unix

package conformance

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/e2e/harness"
	"lockstep/internal/testenv"
)

// mixedTTL is short enough to wait for, and long enough to survive an election on a busy machine.
const mixedTTL = 10 * time.Second

// mixedScenario has one cluster for clients in all languages.
type mixedScenario struct{ *scenario }

func startMixedScenario(t *testing.T, nodes int) mixedScenario {
	t.Helper()
	t.Parallel()
	for _, l := range Languages {
		l.buildDriver(t)
	}
	s := &scenario{T: t}
	s.useCluster(harness.StartCluster(t, harness.Options{NodeCount: nodes}))
	return mixedScenario{s}
}

// openClients starts one process in each language, sorted by the language's name.
func (s mixedScenario) openClients(ttl time.Duration) (clients []Client) {
	for _, s.language = range Languages {
		clients = append(clients, s.openClient(fmt.Sprint("ttl=", ttl.Seconds())))
	}
	slices.SortFunc(clients, func(a, b Client) int { return strings.Compare(a.Language, b.Language) })
	return clients
}

// startInEach makes a call in each client. LANGUAGE in the request stands for the client's language.
func startInEach(clients []Client, request string) (calls []*DriverCall) {
	for _, c := range clients {
		calls = append(calls, c.StartCall("%s", strings.ReplaceAll(request, "LANGUAGE", c.Language)))
	}
	return calls
}

func waitAllHeld(calls []*DriverCall) []*DriverCall {
	for _, call := range calls {
		call.WaitHeld()
	}
	return calls
}

func signalAll(clients []Client, signal syscall.Signal) {
	for _, c := range clients {
		c.Signal(signal)
	}
}

// runOutage kills all nodes, calls during, and restarts them.
func (s mixedScenario) runOutage(during func()) {
	for _, n := range s.cluster.Nodes {
		n.Kill(s.T)
	}
	during()
	for _, n := range s.cluster.Nodes {
		n.Start(s.T)
	}
	s.cluster.WaitLeader(s.T)
}

// awaitView skips views until each watcher has one with exactly these members.
func awaitView(watchers []*DriverCall, members ...string) {
	for _, watcher := range watchers {
		for {
			words := strings.Fields(watcher.Expect("view"))
			if slices.Equal(members, slices.DeleteFunc(words, func(word string) bool { return !strings.Contains(word, "=") })) {
				break
			}
		}
	}
}

var everyLanguage = []string{"go=1", "java=1", "python=1", "typescript=1"}

func TestMixedGroupHonorsEveryFreeze(t *testing.T) {
	s := startMixedScenario(t, 1)
	clients := s.openClients(10 * time.Minute)
	for _, freezer := range clients {
		leaving := waitAllHeld(startInEach(clients, "join /group name=LANGUAGE data=1"))
		freeze := freezer.StartCall("freeze /group")
		require.Equal(s, strings.Join(everyLanguage, " "), freeze.Expect("members"))
		joining := startInEach(clients, "join /group name=new-LANGUAGE data=1")
		for _, member := range leaving {
			member.StartFollowUpCall("release")
		}
		s.awaitWaiters("/group/.gate", 2*len(clients))
		require.Equal(s, strings.Join(everyLanguage, " "), s.listMembers("/group"))
		freeze.WaitHeld().StartFollowUpCall("write value=" + freezer.Language).Expect("ok")
		freeze.Release()
		require.Equal(s, freezer.Language, freezer.MustCall("get /group/.gate"), "a plan outlasts its freeze")
		for i := range clients {
			leaving[i].Expect("ok")
			joining[i].WaitHeld().Release()
		}
	}
}

// UTF-16 order would put the emoji before the full-width letter.
func TestMixedGroupHasOneOrder(t *testing.T) {
	s := startMixedScenario(t, 1)
	clients := s.openClients(10 * time.Minute)
	want := []string{"B=é", "a=é", "a-b=é", "é=é", "ｚ=é", "😀=é"}
	for i, member := range slices.Backward(want) {
		name, data, _ := strings.Cut(member, "=")
		clients[i%len(clients)].MustAcquire("join /group name=%s data=%s", name, data)
	}
	for _, c := range clients {
		require.Equal(s, strings.Join(want, " "), c.MustCall("members /group"), c.Language)
		require.True(s, strings.HasSuffix(c.StartCall("group /group").Expect("view"), strings.Join(want, " ")), c.Language)
	}
}

func TestMixedGroupSurvivesFaults(t *testing.T) {
	testenv.SkipIfShort(t, "outlasts three TTLs")
	s := startMixedScenario(t, 3)
	watchers, clients := startInEach(s.openClients(mixedTTL), "group /group"), s.openClients(mixedTTL)
	members := waitAllHeld(startInEach(clients, "join /group name=LANGUAGE data=1"))
	awaitView(watchers, everyLanguage...)

	s.cluster.WaitLeader(s.T).Kill(s.T)
	s.cluster.WaitLeader(s.T)
	s.runOutage(func() { time.Sleep(16 * time.Second) })
	time.Sleep(mixedTTL + 2*time.Second)
	for i := range clients {
		watchers[i].RequirePending()
		members[i].StartFollowUpCall("check").Expect("ok")
	}

	signalAll(clients, syscall.SIGSTOP)
	awaitView(watchers)
	signalAll(clients, syscall.SIGCONT)
	awaitView(watchers, everyLanguage...)

	signalAll(clients, syscall.SIGKILL)
	waitAllHeld(startInEach(s.openClients(mixedTTL), "join /group name=LANGUAGE data=2"))
	awaitView(watchers, "go=2", "java=2", "python=2", "typescript=2")
}

func TestMixedBarrierSurvivesFaults(t *testing.T) {
	testenv.SkipIfShort(t, "needs an outage, and outlasts two TTLs")
	s := startMixedScenario(t, 3)
	steady := s.openClients(10 * time.Minute)
	waiting := startInEach(steady, "barrier /barrier count=9")
	s.awaitHolders("/barrier", 4)
	s.runOutage(func() { time.Sleep(5 * time.Second) })

	crashed := s.openClients(mixedTTL)
	startInEach(crashed, "barrier /barrier count=9")
	s.awaitHolders("/barrier", 8)
	signalAll(crashed, syscall.SIGKILL)
	s.awaitHolders("/barrier", 4)

	// The barrier opens while the first four are paused.
	signalAll(steady, syscall.SIGSTOP)
	late := s.openClients(mixedTTL)
	others := startInEach(late, "barrier /barrier count=9")
	s.awaitHolders("/barrier", 8)
	for _, call := range slices.Concat(waiting, others) {
		call.RequirePending()
	}
	waitAllHeld(append(others, late[0].StartCall("barrier /barrier count=9")))
	signalAll(steady, syscall.SIGCONT)
	for _, call := range waitAllHeld(waiting) {
		call.StartFollowUpCall("release")
	}
	s.awaitHolders("/barrier", 5)
	for _, call := range waiting {
		call.RequirePending()
	}
	signalAll(late, syscall.SIGKILL)
	for _, call := range waiting {
		call.Expect("ok")
	}
}

func TestMixedGateAndValueSurviveFaults(t *testing.T) {
	testenv.SkipIfShort(t, "needs an outage")
	s := startMixedScenario(t, 3)
	readers, writers := s.openClients(mixedTTL), s.openClients(10*time.Minute)
	followers := startInEach(readers, "follow /config")
	expectInAll := func(value string) {
		for _, follower := range followers {
			expectValues(follower, value)
		}
	}
	expectInAll("")
	faults := []func(){
		func() {
			leader := s.cluster.WaitLeader(s.T)
			leader.Kill(s.T)
			s.cluster.WaitLeader(s.T)
			leader.Start(s.T)
		},
		func() { s.runOutage(func() { time.Sleep(12 * time.Second) }) },
		func() { signalAll(readers, syscall.SIGSTOP) },
		func() { writers[0].Signal(syscall.SIGKILL) },
	}
	for i, fault := range faults {
		closer, opener := writers[(i+1)%4], writers[i]
		closer.MustCall("gate-close /gate")
		waiters := startInEach(readers, "gate-wait /gate")
		fault()
		opener.OpenClient(s.T, "timeout=60").MustCall("set /config value=%d", i)
		signalAll(readers, syscall.SIGCONT)
		expectInAll(fmt.Sprint(i))
		for _, waiter := range waiters {
			waiter.RequirePending()
		}
		opener.OpenClient(s.T, "timeout=60").MustCall("gate-open /gate")
		for _, waiter := range waiters {
			waiter.Expect("ok")
		}
	}
}

func TestMixedElectionSurvivesFaults(t *testing.T) {
	testenv.SkipIfShort(t, "needs an outage, and outlasts two TTLs")
	s := startMixedScenario(t, 3)
	observers, candidates := startInEach(s.openClients(mixedTTL), "observe /leader"), s.openClients(mixedTTL)
	var terms []*DriverCall
	for i, c := range candidates {
		terms = append(terms, c.StartCall("elect /leader name=%s", c.Language))
		s.awaitHolder("/leader")
		s.awaitWaiters("/leader", i)
	}
	faults := []func(){
		func() { candidates[0].Signal(syscall.SIGKILL) },
		func() { candidates[1].Signal(syscall.SIGSTOP) },
		func() {
			s.runOutage(func() { terms[2].WaitLost() })
			terms[2].ReleaseExpectingLoss()
		},
		func() { terms[3].Release() },
	}
	var lastToken uint64
	for i, fault := range faults {
		require.Greater(s, terms[i].WaitHeld().Token, lastToken)
		lastToken = terms[i].Token
		for _, observer := range observers {
			observer.SkipToEvent("leader " + candidates[i].Language)
		}
		fault()
	}
	candidates[1].Signal(syscall.SIGCONT)
	terms[1].WaitLost()
}
