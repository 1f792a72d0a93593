//go:build unix

package e2e

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/members"
	"lockstep/e2e/harness"
	"lockstep/internal/testenv"
)

const (
	guidePartitionCount = 16
	partitionGroupPath  = "/app/workers"
	partitionShortTTL   = 6 * time.Second
	// partitionLongTTL outlasts the test, so a handover that waits for an expiry never finishes.
	partitionLongTTL = time.Hour
	// partitionRetryWait gives a worker time for a few retries, which are a second apart.
	partitionRetryWait = 3 * time.Second
)

var partitionLinePattern = regexp.MustCompile(`(?m)^(?:started|stopped) partition (\d+)(?: with token (\d+))?$`)

// TestPartitionsGuide runs the workers of docs/guides/partitions.md in one group. Each is named after its language.
func TestPartitionsGuide(t *testing.T) {
	testenv.SkipIfShort(t, "builds a worker in four languages, and waits for sessions to expire")
	commands := buildPartitionWorkers(t)
	languages := slices.Sorted(maps.Keys(commands))

	t.Run("handovers", func(t *testing.T) {
		g := startPartitionGroup(t, commands, partitionLongTTL)
		for _, name := range languages {
			g.workers[name].Signal(t, syscall.SIGTERM)
			require.Contains(t, []int{0, 128 + int(syscall.SIGTERM)}, g.waitExit(t, name)) // the JVM reports the signal
			g.waitBalanced(t, "SIGTERM to "+name)
			g.startWorker(t, name)
		}
		for _, name := range languages {
			g.cluster.MustRunCLI(t, "release", partitionGroupPath+"/"+name, "--force")
			require.Equal(t, 1, g.waitExit(t, name))
			g.waitBalanced(t, "revoking "+name)
		}
	})
	t.Run("faults", func(t *testing.T) {
		g := startPartitionGroup(t, commands, partitionShortTTL)
		g.pauseWorkers(t, "go", "python")
		g.pauseWorkers(t, "java", "typescript")
		g.pauseWorkers(t, languages...)
		g.restartCluster(t)
		for _, name := range languages {
			g.workers[name].Signal(t, syscall.SIGKILL)
			g.waitExit(t, name)
			g.waitBalanced(t, "SIGKILL to "+name)
		}
	})
}

// buildPartitionWorkers returns the command for each language, without the worker's own arguments.
func buildPartitionWorkers(t *testing.T) map[string]harness.Command {
	t.Helper()
	for _, binary := range []string{"python3", "node", "npm", "java", "javac", "mvn"} {
		testenv.FindBinaryOrSkip(t, binary)
	}
	installScript := func(l installedClient, file string) harness.Command {
		require.NoError(t, os.WriteFile(filepath.Join(l.dir, file), []byte(readExampleFile(t, "partitions/"+file)), 0o600))
		return harness.Command{Path: testenv.FindBinaryOrSkip(t, l.interpreter), Args: []string{file}, Dir: l.dir}
	}
	// javac compiles only the client classes that the worker uses, so the frameworks are not needed.
	javaDir := t.TempDir()
	runBashScript(t, javaDir, `cp "$root"/client/java/pom.xml .
		export JAVA_TOOL_OPTIONS="${JAVA_TOOL_OPTIONS:-} `+quickJITFlag+`"
		mvn --batch-mode --quiet dependency:copy-dependencies -DoutputDirectory=lib \
			-DincludeArtifactIds=gson,Java-WebSocket,snakeyaml,slf4j-api,slf4j-simple,opentelemetry-api,opentelemetry-context
		javac -d classes -classpath 'lib/*' -sourcepath "$root"/client/java/src/main/java "$root"/docs/examples/partitions/Worker.java`)
	java := testenv.FindBinaryOrSkip(t, "java")
	return map[string]harness.Command{
		"go":         {Path: buildExampleProgram(t, "partitions")},
		"java":       {Path: java, Args: []string{quickJITFlag, "-cp", "classes:lib/*", "Worker"}, Dir: javaDir},
		"python":     installScript(installPythonClient(t), "worker.py"),
		"typescript": installScript(installTypeScriptClient(t), "worker.mts"),
	}
}

// partitionWorker is a worker process, and the state that it has printed so far.
type partitionWorker struct {
	*harness.Process
	readLineCount int
	// activeTokens has a token for each partition that the worker is processing, and zero for the others.
	activeTokens [guidePartitionCount]client.Token
	lastTokens   [guidePartitionCount]client.Token
}

// partitionGroup is a cluster with workers.
type partitionGroup struct {
	cluster  *harness.Cluster
	observer *client.Client
	commands map[string]harness.Command
	ttl      time.Duration
	workers  map[string]*partitionWorker
	// printedTokens has all tokens of each partition. Output from different processes is unordered, so a
	// new token is compared with balancedTokens, the highest ones when the group was last balanced.
	printedTokens  [guidePartitionCount][]client.Token
	balancedTokens [guidePartitionCount]client.Token
}

// startPartitionGroup starts a cluster, and adds the workers one at a time.
func startPartitionGroup(t *testing.T, commands map[string]harness.Command, ttl time.Duration) *partitionGroup {
	t.Helper()
	c := harness.StartCluster(t, harness.Options{})
	g := &partitionGroup{cluster: c, observer: c.NewClient(t), commands: commands, ttl: ttl, workers: map[string]*partitionWorker{}}
	for _, name := range slices.Sorted(maps.Keys(commands)) {
		g.startWorker(t, name)
	}
	return g
}

func (g *partitionGroup) startWorker(t *testing.T, name string) {
	t.Helper()
	command := g.commands[name]
	command.Args = slices.Concat(command.Args, []string{name, fmt.Sprint(g.ttl.Seconds())})
	command.Env = []string{"LOCKSTEP_DATA=" + g.cluster.DataDir}
	// In a shared pipe, a warning from a client thread could land in the middle of a line.
	stderr, err := os.Create(filepath.Join(t.TempDir(), "stderr"))
	require.NoError(t, err)
	command.Stderr = stderr
	w := &partitionWorker{Process: harness.StartProcess(t, command)}
	g.workers[name] = w
	t.Cleanup(func() {
		require.NoError(t, stderr.Close())
		if t.Failed() {
			warnings, err := os.ReadFile(stderr.Name())
			require.NoError(t, err)
			t.Logf("%s printed:\n%s\n%s", name, w.Output(), warnings)
		}
	})
	w.WaitLineWithPrefix(t, "started partition ")
	g.waitBalanced(t, "starting "+name)
}

// waitExit waits for a worker to exit, removes it and returns its exit code.
func (g *partitionGroup) waitExit(t *testing.T, name string) int {
	t.Helper()
	code := g.workers[name].Wait(t)
	g.readOutput(t, name)
	delete(g.workers, name)
	return code
}

// pauseWorkers pauses workers until their sessions expire. They resume in a frozen group, so they
// receive a view without themselves before they can rejoin.
func (g *partitionGroup) pauseWorkers(t *testing.T, names ...string) {
	t.Helper()
	for _, name := range names {
		g.workers[name].Signal(t, syscall.SIGSTOP)
	}
	paused := map[string]*partitionWorker{}
	for _, name := range names {
		g.readOutput(t, name)
		paused[name] = g.workers[name]
		delete(g.workers, name)
	}
	g.waitBalanced(t, fmt.Sprint("SIGSTOP to ", names))

	// The freeze has a long TTL, so that a stalled test does not lose it.
	freeze, err := g.cluster.NewClient(t, client.WithSessionTTL(partitionLongTTL)).Acquire(t.Context(), partitionGroupPath+"/.gate")
	require.NoError(t, err)
	maps.Copy(g.workers, paused)
	for _, w := range paused {
		w.Signal(t, syscall.SIGCONT)
	}
	time.Sleep(partitionRetryWait)
	g.waitIdle(t, names)
	require.NoError(t, freeze.Release(t.Context()))
	g.waitBalanced(t, fmt.Sprint("SIGCONT to ", names))
}

// restartCluster stops all nodes until the work has stopped and a TTL has passed.
func (g *partitionGroup) restartCluster(t *testing.T) {
	t.Helper()
	for _, n := range g.cluster.Nodes {
		n.Kill(t)
	}
	time.Sleep(g.ttl + partitionRetryWait)
	g.waitIdle(t, slices.Sorted(maps.Keys(g.workers)))
	for _, n := range g.cluster.Nodes {
		n.Start(t)
	}
	g.cluster.WaitLeader(t)
	g.waitBalanced(t, "an outage")
}

func (g *partitionGroup) waitIdle(t *testing.T, names []string) {
	t.Helper()
	for _, name := range names {
		harness.Eventually(t, name+" stopping all partitions", func() bool {
			require.False(t, g.workers[name].Exited(), "%s exited", name)
			g.readOutput(t, name)
			return g.workers[name].activeTokens == [guidePartitionCount]client.Token{}
		})
	}
}

// waitBalanced waits until the cluster and the workers' output both show the expected assignment.
func (g *partitionGroup) waitBalanced(t *testing.T, event string) {
	t.Helper()
	var imbalance error
	defer func() {
		if imbalance != nil {
			t.Log(imbalance)
		}
	}()
	harness.Eventually(t, "rebalancing after "+event, func() bool {
		for name, w := range g.workers {
			require.False(t, w.Exited(), "%s exited after %s", name, event)
			g.readOutput(t, name)
		}
		imbalance = g.checkAssignment(t)
		return imbalance == nil
	})
	for partition, tokens := range g.printedTokens {
		g.balancedTokens[partition] = slices.Max(tokens)
	}
}

// checkAssignment returns an error unless worker p mod n alone holds and processes each partition p, which is an even split.
func (g *partitionGroup) checkAssignment(t *testing.T) error {
	t.Helper()
	names := slices.Sorted(maps.Keys(g.workers))
	listed, err := members.List(t.Context(), g.observer, partitionGroupPath)
	if err != nil {
		return err
	}
	if !slices.EqualFunc(listed, names, func(m members.Member, name string) bool { return m.Name == name }) {
		return fmt.Errorf("the members are %v, want %v", listed, names)
	}
	for partition := range guidePartitionCount {
		lock, _, err := g.observer.GetLock(t.Context(), fmt.Sprint("/app/partitions/", partition))
		if err != nil {
			return err
		}
		if len(lock.Holders) != min(len(names), 1) {
			return fmt.Errorf("partition %d has %d holders", partition, len(lock.Holders))
		}
		for i, name := range names {
			var want client.Token
			if i == partition%len(names) {
				want = lock.Holders[0].Token
			}
			if got := g.workers[name].activeTokens[partition]; got != want {
				return fmt.Errorf("%s has token %d for partition %d, want %d (0 means idle)", name, got, partition, want)
			}
		}
	}
	return nil
}

// readOutput applies a worker's new lines, and checks that the tokens of each partition increase.
func (g *partitionGroup) readOutput(t *testing.T, name string) {
	t.Helper()
	w := g.workers[name]
	lines := w.Lines()[w.readLineCount:]
	w.readLineCount += len(lines)
	for _, match := range partitionLinePattern.FindAllStringSubmatch(strings.Join(lines, "\n"), -1) {
		partition, err := strconv.Atoi(match[1])
		require.NoError(t, err)
		if match[2] == "" {
			w.activeTokens[partition] = 0
			continue
		}
		number, err := strconv.ParseUint(match[2], 10, 64)
		require.NoError(t, err)
		token := client.Token(number)
		require.Greater(t, token, max(w.lastTokens[partition], g.balancedTokens[partition]), "%s: %s", name, match[0])
		require.NotContains(t, g.printedTokens[partition], token, "%s: %s", name, match[0])
		w.activeTokens[partition], w.lastTokens[partition] = token, token
		g.printedTokens[partition] = append(g.printedTokens[partition], token)
	}
}
