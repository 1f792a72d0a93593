//go:build unix

package dev

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/cmd/internal/nodeconfig"
	"lockstep/cmd/lockstepd/internal/exitcode"
	"lockstep/internal/clientconfig"
	"lockstep/internal/localcluster"
)

// TestMain lets the test binary act as a fake lockstepd, which prints its PID and waits. Tests can
// make it exit by writing an exit code to the "orders" file in its directory. On a stop signal, it
// uses the code in the "exitCode" file.
func TestMain(m *testing.M) {
	if os.Getenv("LOCKSTEP_TEST_NODE") == "" {
		os.Exit(m.Run())
	}
	terminated := make(chan os.Signal, 1)
	signal.Notify(terminated, syscall.SIGTERM)
	dir := filepath.Dir(os.Args[3])
	fmt.Printf("process %d serves %s\n", os.Getpid(), filepath.Base(dir))
	orders, err := os.ReadFile(filepath.Join(dir, "orders"))
	if err == nil {
		_ = os.Remove(filepath.Join(dir, "orders"))
		code, _ := strconv.Atoi(string(orders))
		os.Exit(code)
	}
	<-terminated
	if exitCode, err := os.ReadFile(filepath.Join(dir, "exitCode")); err == nil {
		code, _ := strconv.Atoi(string(exitCode))
		fmt.Println("cannot stop cleanly")
		os.Exit(code)
	}
	fmt.Println("stopped cleanly")
	os.Exit(0)
}

// The fake nodes bind no ports, so a real `lockstepd dev` in another test could take the default ones.
var testPorts = localcluster.BasePorts{ListenPort: 8611, AdminPort: 8621}

type syncBuffer struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (b *syncBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.Write(p)
}

func (b *syncBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.String()
}

type testCluster struct {
	out      *syncBuffer
	cancel   context.CancelFunc
	forceCh  chan struct{}
	runErrCh chan error
}

func newTestDeps(t *testing.T, out *syncBuffer) Deps {
	t.Helper()
	t.Setenv("LOCKSTEP_TEST_NODE", "1")
	program, err := os.Executable()
	require.NoError(t, err)
	return Deps{
		BinaryPath: program,
		CheckHealth: func(_ context.Context, _ localcluster.DirLayout, p *localcluster.Topology) Health {
			return Health{Leader: p.Members[0].Node, RespondingNodeCount: strings.Count(out.String(), "serves")}
		},
		Out: out,
	}
}

func startTestCluster(t *testing.T, cfg Config) *testCluster {
	t.Helper()
	w := &testCluster{out: &syncBuffer{}, forceCh: make(chan struct{}), runErrCh: make(chan error, 1)}
	d := newTestDeps(t, w.out)
	ctx, stop := context.WithCancel(t.Context())
	w.cancel = stop
	go func() { w.runErrCh <- Run(ctx, w.forceCh, cfg, d) }()
	t.Cleanup(func() {
		stop()
		<-w.runErrCh
	})
	return w
}

func (c *testCluster) waitForOutput(t *testing.T, want string) {
	t.Helper()
	require.Eventually(t, func() bool { return strings.Contains(c.out.String(), want) }, 20*time.Second, time.Millisecond,
		"never printed %q", want)
}

func (c *testCluster) stopAndWait(t *testing.T) error {
	t.Helper()
	c.cancel()
	err := <-c.runErrCh
	c.runErrCh <- nil
	return err
}

// The suggested commands reach this cluster, even if a configuration file names another one.
func TestBannerCommandsTargetThisCluster(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, name := range []string{
		clientconfig.EnvEndpoints, clientconfig.EnvCA, clientconfig.EnvCert, clientconfig.EnvKey,
		clientconfig.EnvDataDir, clientconfig.EnvCluster,
	} {
		t.Setenv(name, "")
	}
	t.Setenv(clientconfig.EnvConfig, os.DevNull)
	require.NoError(t, os.MkdirAll("data/client", 0o700))
	require.NoError(t, os.WriteFile("data/client/endpoints", []byte("127.0.0.1:7411\n"), 0o600))
	c := &supervisor{dirLayout: localcluster.DirLayout{RootDir: "./data"}, firstTopology: &localcluster.Topology{}}
	assert.Contains(t, c.formatBanner(Health{}, 0), "lock /demo -- sh")
	require.NoError(t, os.WriteFile("client.yaml", []byte("clusters: {orders: {endpoints: ['a:1'], ca: a, cert: b, key: c}}\n"), 0o600))
	t.Setenv(clientconfig.EnvConfig, "client.yaml")
	assert.Contains(t, c.formatBanner(Health{}, 0), "lock /demo --data ./data -- sh")
}

func TestRestartedClusterKeepsItsPorts(t *testing.T) {
	dir := t.TempDir()
	w := startTestCluster(t, Config{DataDir: dir, BasePorts: testPorts})
	w.waitForOutput(t, "The cluster is healthy")
	for _, n := range []string{"n1", "n2", "n3"} {
		assert.Contains(t, w.out.String(), n+" | process")
	}
	assert.Contains(t, w.out.String(), "lock /demo --data "+dir)
	require.NoError(t, w.stopAndWait(t))
	for _, n := range []string{"n1", "n2", "n3"} {
		assert.Contains(t, w.out.String(), "\n"+n+" stopped\n")
	}
	assert.NotContains(t, w.out.String(), "stopped cleanly", "what they say themselves is noise")

	first, err := os.ReadFile(filepath.Join(dir, "dev.json"))
	require.NoError(t, err)
	again := startTestCluster(t, Config{DataDir: dir, BasePorts: testPorts})
	again.waitForOutput(t, "The cluster is healthy")
	require.NoError(t, again.stopAndWait(t))
	second, err := os.ReadFile(filepath.Join(dir, "dev.json"))
	require.NoError(t, err)
	assert.Equal(t, string(first), string(second), "the ports are remembered")
}

// A node's last lines are shown if it does not stop cleanly.
func TestUncleanShutdownShowsNodeOutput(t *testing.T) {
	dir := t.TempDir()
	w := startTestCluster(t, Config{DataDir: dir, BasePorts: testPorts})
	w.waitForOutput(t, "The cluster is healthy")
	require.NoError(t, os.WriteFile(filepath.Join(dir, "n2", "exitCode"), []byte("74"), 0o600))
	require.NoError(t, w.stopAndWait(t))
	// Shutdown messages from the other nodes may appear between the two lines.
	assert.Regexp(t, `n2 \| cannot stop cleanly\n(n\d stopped\n)*n2 halted because its disk failed`, w.out.String())
	assert.NotContains(t, w.out.String(), "n1 | stopped")
}

func TestWritesValidConfigurations(t *testing.T) {
	dir := t.TempDir()
	topology, err := localcluster.DirLayout{RootDir: dir}.Prepare(5, testPorts)
	require.NoError(t, err)
	for _, m := range topology.Members {
		l := nodeconfig.New()
		require.NoError(t, l.ReadFile(localcluster.DirLayout{RootDir: dir}.NodeConfigPath(m.Node)))
		require.NoError(t, l.Validate())
		assert.Equal(t, m.Node, l.NodeID)
		assert.Len(t, l.Members, 5)
		assert.Zero(t, l.Bootstrap.FirstToken, "tokens must be as large as in production")
		assert.Equal(t, localcluster.DirLayout{RootDir: dir}.NodeDataDir(m.Node), l.DataDir)
	}
	endpoints, err := os.ReadFile(filepath.Join(dir, "client", "endpoints"))
	require.NoError(t, err)
	assert.Equal(t, 4, strings.Count(string(endpoints), ","))
}

func TestRestartsAfterCrash(t *testing.T) {
	w := startTestCluster(t, Config{DataDir: t.TempDir(), NodeCount: 1, BasePorts: testPorts})
	w.waitForOutput(t, "The cluster is healthy")
	pid := regexp.MustCompile(`process (\d+) serves`).FindStringSubmatch(w.out.String())[1]
	n, err := strconv.Atoi(pid)
	require.NoError(t, err)
	require.NoError(t, syscall.Kill(n, syscall.SIGKILL))
	w.waitForOutput(t, "n1 was killed by signal 9; restarting it in 250ms")
	require.Eventually(t, func() bool { return strings.Count(w.out.String(), "serves n1") == 2 }, 20*time.Second, time.Millisecond)
	require.NoError(t, w.stopAndWait(t))
}

func TestNoRestartOnPermanentFailure(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.MkdirAll(filepath.Join(dir, "n1"), 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "n1", "orders"), fmt.Append(nil, int(exitcode.DiskFull)), 0o600))
	w := startTestCluster(t, Config{DataDir: dir, NodeCount: 2, BasePorts: testPorts})
	w.waitForOutput(t, "n1 halted because its disk is full: free some space")
	w.waitForOutput(t, "1 of 2 nodes are still running")
	assert.Equal(t, 1, strings.Count(w.out.String(), "serves n1"))
	layout := localcluster.DirLayout{RootDir: dir}
	require.Eventually(t, func() bool { return strings.HasPrefix(layout.DownReason("n1"), "n1 ") }, 10*time.Second, 10*time.Millisecond)
	assert.Empty(t, layout.DownReason("n2"))
	require.NoError(t, w.stopAndWait(t))
}

func TestExitsWhenAllNodesFail(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.MkdirAll(filepath.Join(dir, "n1"), 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "n1", "orders"), fmt.Append(nil, int(exitcode.InvalidConfig)), 0o600))
	w := startTestCluster(t, Config{DataDir: dir, NodeCount: 1, BasePorts: testPorts})
	err := <-w.runErrCh
	w.runErrCh <- nil
	require.Error(t, err)
	assert.Contains(t, err.Error(), "rejected its configuration")
}

func TestRejectsADirectoryInUse(t *testing.T) {
	dir := t.TempDir()
	w := startTestCluster(t, Config{DataDir: dir, NodeCount: 1, BasePorts: testPorts})
	w.waitForOutput(t, "The cluster is healthy")
	err := Run(t.Context(), nil, Config{DataDir: dir, BasePorts: testPorts}, newTestDeps(t, &syncBuffer{}))
	require.ErrorIs(t, err, localcluster.ErrInUse)
	assert.Contains(t, err.Error(), "is in use by another lockstepd dev (process "+strconv.Itoa(os.Getpid())+")")
	require.NoError(t, w.stopAndWait(t))
}

func TestLinesHavePrefixAndNewline(t *testing.T) {
	var out bytes.Buffer
	p := &linePrefixer{mu: &sync.Mutex{}, w: &out, prefix: []byte("n1 | ")}
	p.writeLine([]byte("one\n"))
	p.writeLine([]byte("two"))
	assert.Equal(t, "n1 | one\nn1 | two\n", out.String())
}

func TestBufferedOutputIsLimited(t *testing.T) {
	var out bytes.Buffer
	p := &linePrefixer{mu: &sync.Mutex{}, w: &out}
	p.startBuffering()
	line := strings.Repeat("x", 1000) + "\n"
	for range 100 {
		p.writeLine([]byte(line))
	}
	p.writeLine([]byte("last\n"))
	assert.Zero(t, out.Len())
	p.stopBuffering()
	assert.LessOrEqual(t, out.Len(), maxBufferedOutputBytes)
	assert.Greater(t, out.Len(), maxBufferedOutputBytes/2)
	assert.True(t, strings.HasPrefix(out.String(), line), "whole lines")
	assert.True(t, strings.HasSuffix(out.String(), line+"last\n"))
	p.writeLine([]byte("after\n"))
	assert.True(t, strings.HasSuffix(out.String(), "last\nafter\n"))
}
