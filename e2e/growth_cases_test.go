//go:build linux

package e2e

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/admin"
)

func cliQueries(lines ...string) (queries []growthQuery) {
	for _, line := range lines {
		name := strings.NewReplacer(" --", ",", " -o ", ",", " /", ",", "/", ".", " ", ",").Replace(line)
		queries = append(queries, growthQuery{name, commandStep("lockstep " + line)})
	}
	return queries
}

func cliGrowthQueries() []growthQueries {
	return []growthQueries{
		{"cli/leases", 3000, inSequence(manyLeases, commandStep("lockstep backup save saved.backup")), append(cliQueries(
			"locks", "locks -o json", "locks -o yaml", "locks --search item", "locks --client job", "locks --sort age --limit 100",
			"sessions", "sessions -o json", "sessions -o yaml", "sessions /g", "sessions --client job", "sessions --sort remaining --limit 100",
			"top --once", "explain /g", "status --capacity", "acl usage", "history --limit 100000", "history --limit 100000 -o json",
			"history /g/0/item-0", "backup save -", "report -", "release /g --recursive --dry-run",
		),
			growthQuery{"watch,listing", watchListing("table")},
			growthQuery{"watch,listing,yaml", watchListing("yaml")},
			growthQuery{"backup,inspect", commandStep("lockstepd backup inspect saved.backup")},
		)},
		{"cli/team-small-sessions", 4000, manyLocksSeenByTeam(20), cliQueries("locks", "sessions")},
		{"cli/team-large-sessions", 4000, manyLocksSeenByTeam(2000), cliQueries("locks")},
		{"cli/namespaces", 2000, manyNamespaces, cliQueries("locks", "top --once", "status --capacity", "acl usage")},
		{"cli/shared-leases", 2000, manySharedLeases, cliQueries("locks", "locks -o json", "sessions /g", "explain /g/hot", "top --once")},
		{"cli/queue", 2000, longQueue, cliQueries("waiters", "waiters -o json", "waiters --tree", "explain /g/hot", "top --once", "deadlocks")},
		{"cli/chain", 500, longWaitChain, cliQueries("waiters", "waiters --tree", "waiters --tree -o yaml", "deadlocks --dot", "top --once")},
		{"cli/values", 2000, manyValues, cliQueries("locks", "locks -o json")},
		{"cli/runs", 500, manyRuns, cliQueries("runs", "runs -o yaml")},
		{"cli/limiters", 2000, manyLimiters, cliQueries("acl usage")},
		{"cli/policies", 100, manyPolicies, cliQueries("policy")},
		{"cli/acl-rules", 100, manyACLRules, cliQueries("acl", "acl -o yaml", "acl remove app-1 --dry-run", "acl usage", "acl orphans")},
		{"cli/passwords", 50, manyPasswords, cliQueries("passwords")},
	}
}

func cliGrowthCases() []growthCase {
	return []growthCase{
		{"cli/force-release/leases", 1000, manySharedLeases, commandStep("lockstep release /g/hot --force --now")},
		{"cli/force-release/sessions", 300, manySharedSessions, commandStep("lockstep release /g/hot --force")},
		{"cli/force-release/recursive", 1000, manyLeases, commandStep("lockstep release /g --force --now --recursive")},
		{"cli/clear-values", 1000, manyValues, commandStep(`lockstep set /g "" --recursive`)},
		{"cli/prune-runs", 100, manyRunsOfOneJob, commandStep("lockstep runs prune /g/hot --named")},
		{"cli/load-acl", 100, aclFile, commandStep("lockstep acl load acl.yaml --yes")},
		{"cli/acquire-and-renew", 1000, manyLeases, inSequence(
			commandStep("lockstep acquire /g/new --file handle"), commandStep("lockstep renew @handle"),
		)},
	}
}

// watchListing runs `lockstep watch` until it has printed every lock.
func watchListing(format string) growthStep {
	return func(r *growthRun) {
		cmd := r.command("lockstep watch /g --listing -o " + format)
		out, err := cmd.StdoutPipe()
		require.NoError(r, err)
		require.NoError(r, cmd.Start())
		seen := map[string]bool{}
		for lines := bufio.NewScanner(out); len(seen) < r.size && lines.Scan(); {
			if _, rest, found := strings.Cut(lines.Text(), "/item-"); found {
				seen[strings.Fields(rest)[0]] = true
			}
		}
		require.NoError(r, cmd.Process.Kill())
		require.Error(r, cmd.Wait())
		require.Len(r, seen, r.size)
	}
}

// httpGrowthQueries includes the queries that the web UI polls.
func httpGrowthQueries() []growthQueries {
	const listLocks = "LockService/ListLocks"
	explain := growthQuery{"ui-explain", postStep("LockService/Explain", `{"path":"/g/hot","describe":true,"limit":20}`)}
	graph := growthQuery{"ui-graph", postStep("LockService/GetWaitGraph", `{"prefix":"/","limit":8}`)}
	return []growthQueries{
		{"http/leases", 2000, manyLeases, []growthQuery{
			{"list-all", listAllLocksOverHTTP},
			{"ui-count", postStep(listLocks, `{"prefix":"/","limit":1,"search":{}}`)},
			{"ui-locks", postStep(listLocks, `{"prefix":"/","limit":50,"search":{"client":"job","order":"ORDER_WAITERS"}}`)},
			{"ui-sessions", postStep("SessionService/ListSessions", `{"limit":50,"search":{"order":"ORDER_REMAINING"}}`)},
			{"ui-history", postStep("LockService/ListHistory", `{"prefix":"/","limit":100}`)},
			{"ui-cluster", postStep("ClusterService/GetCluster", `{}`)},
		}},
		{"http/shared-leases", 1000, manySharedLeases, []growthQuery{{"get", postStep("LockService/GetLock", `{"path":"/g/hot"}`)}, explain}},
		{"http/queue", 1000, longQueue, []growthQuery{explain, graph}},
		{"http/chain", 500, longWaitChain, []growthQuery{graph}},
	}
}

func httpGrowthCases() []growthCase {
	return []growthCase{
		{"http/acquire", 500, emptyCluster, func(r *growthRun) {
			post := r.dialHTTP()
			r.forEach(r.size, func(_ context.Context, i int) error {
				_, err := post("LeaseService/Acquire", fmt.Sprintf(`{"path":%q,"ttlMs":3600000}`, numberedPath(i)))
				return err
			})
		}},
	}
}

func (r *growthRun) newHTTPClient() *http.Client {
	own, err := r.cluster.Credentials()
	require.NoError(r, err)
	return &http.Client{Transport: &http.Transport{TLSClientConfig: own.ClientTLS("h2"), ForceAttemptHTTP2: true, MaxConnsPerHost: 1}}
}

func (r *growthRun) apiURL() string { return "https://" + r.cluster.Nodes[0].Address + "/lockstep.v1." }

func (r *growthRun) dialHTTP() func(method, body string) ([]byte, error) {
	via := r.newHTTPClient()
	return func(method, body string) ([]byte, error) {
		return readResponseBody(via.Post(r.apiURL()+method, "application/json", strings.NewReader(body)))
	}
}

func postStep(method, body string) growthStep {
	return func(r *growthRun) {
		_, err := r.dialHTTP()(method, body)
		require.NoError(r, err)
	}
}

func listAllLocksOverHTTP(r *growthRun) {
	post := r.dialHTTP()
	for count, after := 0, ""; count < r.size; {
		body, err := post("LockService/ListLocks", fmt.Sprintf(`{"prefix":"/","afterPath":%q}`, after))
		require.NoError(r, err)
		var page struct {
			LockList struct{ Locks []struct{ Path string } }
		}
		require.NoError(r, json.Unmarshal(body, &page))
		locks := page.LockList.Locks
		require.NotEmpty(r, locks)
		count, after = count+len(locks), locks[len(locks)-1].Path
	}
}

func manyRedisKeys(r *growthRun) { redisBatches("MSET", "lock:%d v")(r) }

func redisGrowthQueries() []growthQueries {
	return []growthQueries{{"redis/read", 3000, manyRedisKeys, []growthQuery{
		{"mget", redisBatches("MGET", "lock:%d")},
		{"keys", func(r *growthRun) { require.Len(r, r.dialRedis()("KEYS lock:*"), r.size) }},
		{"dbsize", func(r *growthRun) { require.Equal(r, []string{strconv.Itoa(r.size)}, r.dialRedis()("DBSIZE")) }},
		{"scan", scanRedisKeys(1)},
		{"scan-through-pool", scanRedisKeys(8)},
	}}}
}

func redisGrowthCases() []growthCase {
	return []growthCase{
		{"redis/mset", 3000, emptyCluster, manyRedisKeys},
		{"redis/del", 3000, manyRedisKeys, redisBatches("DEL", "lock:%d")},
		{"redis/expire", 300, manyRedisKeys, func(r *growthRun) {
			call := r.dialRedis()
			for i := range r.size {
				call(fmt.Sprintf("PEXPIRE lock:%d 500", i))
			}
			r.awaitStatus("the keys to expire", func(s *admin.Status) bool { return s.Leases == 0 })
		}},
	}
}

// dialRedis returns a function that sends a command and returns the strings and numbers in the reply.
func (r *growthRun) dialRedis() func(command string) []string {
	conn, err := net.Dial("tcp", r.cluster.Nodes[0].RedisAddress)
	require.NoError(r, err)
	r.Cleanup(func() { _ = conn.Close() })
	lines := bufio.NewScanner(conn)
	return func(command string) (reply []string) {
		words := strings.Fields(command)
		request := fmt.Appendf(nil, "*%d\r\n", len(words))
		for _, word := range words {
			request = fmt.Appendf(request, "$%d\r\n%s\r\n", len(word), word)
		}
		_, err := conn.Write(request)
		require.NoError(r, err)
		for unread := 1; unread > 0; unread-- {
			require.True(r, lines.Scan())
			switch line := lines.Text(); line[0] {
			case '-':
				r.Fatal(line)
			case '*':
				count, _ := strconv.Atoi(line[1:])
				unread += count
			case '$':
				require.True(r, line != "$-1" && lines.Scan())
				reply = append(reply, lines.Text())
			default:
				reply = append(reply, line[1:])
			}
		}
		return reply
	}
}

// redisBatches sends a command for every 50 keys. keyFormat formats the arguments for one key.
func redisBatches(command, keyFormat string) growthStep {
	return func(r *growthRun) {
		call := r.dialRedis()
		for first := 0; first < r.size; first += 50 {
			words := []string{command}
			for i := range 50 {
				words = append(words, fmt.Sprintf(keyFormat, first+i))
			}
			call(strings.Join(words, " "))
		}
	}
}

func scanRedisKeys(connections int) growthStep {
	return func(r *growthRun) {
		var pool []func(string) []string
		for range connections {
			pool = append(pool, r.dialRedis())
		}
		count := 0
		for page, cursor := 0, "0"; page == 0 || cursor != "0"; page++ {
			reply := pool[page%connections]("SCAN " + cursor + " MATCH lock:*")
			cursor, count = reply[0], count+len(reply)-1
		}
		require.Equal(r, r.size, count)
	}
}

// serverGrowthCases use the Go client to drive the lock engine and the node's other data structures.
func serverGrowthCases() []growthCase {
	forEachLease := func(do func(context.Context, *client.Lease) error) growthStep {
		return func(r *growthRun) {
			r.forEach(r.size, func(ctx context.Context, i int) error { return do(ctx, r.leases[i]) })
		}
	}
	release := forEachLease(func(ctx context.Context, l *client.Lease) error { return l.Release(ctx) })
	extend := forEachLease(func(ctx context.Context, l *client.Lease) error { return l.Extend(ctx, time.Hour) })
	drain := func(r *growthRun) {
		require.NoError(r, r.grant.Release(r.Context()))
		require.NoError(r, r.waiting.Wait())
	}
	awaitWatchers := func(r *growthRun) { require.NoError(r, r.watching.Wait()) }
	exclusive := client.WithMode(client.ModeExclusive)
	mixedQueue := longQueueWith(exclusive, func(i int) client.LockOption {
		return client.WithMode([]client.Mode{client.ModeShared, client.ModeShared, client.ModeExclusive}[i%3])
	})
	semaphoreQueue := longQueueWith(client.WithPermits(8, 8), func(i int) client.LockOption { return client.WithPermits(uint32(1+i%3), 8) })
	cases := []growthCase{
		{"server/leases/acquire", 2000, emptyCluster, manyLeases},
		{"server/leases/extend", 2000, manyLeases, extend},
		{"server/leases/release", 2000, manyLeases, release},
		{"server/namespaces/acquire", 2000, emptyCluster, manyNamespaces},
		{"server/shared-leases/acquire", 2000, emptyCluster, manySharedLeases},
		{"server/shared-leases/release", 2000, manySharedLeases, release},
		{"server/semaphore/acquire", 500, emptyCluster, manyPermits},
		{"server/semaphore/release", 500, manyPermits, release},
		{"server/semaphore/drain", 500, semaphoreQueue, drain},
		{"server/queue/fill", 1000, emptyCluster, longQueue},
		{"server/queue/drain", 500, longQueue, drain},
		{"server/chain/fill", 500, emptyCluster, longWaitChain},
		{"server/chain/drain", 300, longWaitChain, drain},
		{"server/sessions/open", 500, emptyCluster, manySharedSessions},
		{"server/session/close", 2000, manyLocksInOneSession, func(r *growthRun) {
			require.NoError(r, r.session.End(r.Context()))
			r.awaitNoLocks()
		}},
		{"server/session/expire", 2000, abandonedSession, (*growthRun).awaitNoLocks},
		{"server/values/set", 2000, emptyCluster, manyValues},
		{"server/limiters/take", 2000, emptyCluster, manyLimiters},
		{"server/runs/record", 500, emptyCluster, manyRuns},
		{"server/watchers/start", 500, emptyCluster, manyWatchers(numberedPath)},
		{"server/watchers/one-each", 500, manyWatchers(numberedPath), inSequence(manyLeases, awaitWatchers)},
		{
			"server/watchers/one-lock", 500, manyWatchers(func(int) string { return hotLockPath }),
			inSequence(commandStep("lockstep acquire /g/hot"), awaitWatchers),
		},
	}
	for _, policy := range []string{"fifo", "priority", "hybrid", "deadline", "random"} {
		prepare := inSequence(commandStep("lockstep policy /g --queue "+policy), mixedQueue)
		cases = append(cases, growthCase{"server/mixed-queue/drain-" + policy, 500, prepare, drain})
	}
	return cases
}

func (r *growthRun) awaitNoLocks() {
	r.awaitStatus("the locks to be released", func(s *admin.Status) bool { return s.Locks == 0 })
}

// abandonedSession acquires locks over HTTP, and then stops sending heartbeats.
func abandonedSession(r *growthRun) {
	via, url := r.newHTTPClient(), r.apiURL()
	opened, err := via.Post(url+"SessionService/OpenSession", "application/json",
		strings.NewReader(`{"secret":"Z3Jvd3RoLWJlbmNobWFyay1zZXNzaW9u","ttlNs":5e9,"graceNs":1e9}`))
	_, err = readResponseBody(opened, err)
	require.NoError(r, err)
	post := func(method, body string) {
		request, err := http.NewRequestWithContext(r.Context(), http.MethodPost, url+method, strings.NewReader(body))
		require.NoError(r, err)
		request.Header = http.Header{"Content-Type": {"application/json"}, "Lockstep-Session": opened.Header["Lockstep-Session"]}
		_, err = readResponseBody(via.Do(request))
		require.NoError(r, err)
	}
	for batch := range r.size / 50 {
		var others []string
		for i := 1; i < 50; i++ {
			others = append(others, fmt.Sprintf(`{"path":"/g/%d/%02d","mode":"MODE_EXCLUSIVE"}`, batch, i))
		}
		post("LockService/Acquire", fmt.Sprintf(
			`{"header":{"sequence":%d,"ackedThrough":%d},"owner":1,"path":"/g/%[2]d/00","mode":"MODE_EXCLUSIVE","additionalLocks":[%s]}`,
			batch+1, batch, strings.Join(others, ",")))
		post("SessionService/SendHeartbeats", "{}")
	}
	require.GreaterOrEqual(r, r.cluster.NodeStatus(r.cluster.Nodes[0]).Locks, uint64(r.size))
}
