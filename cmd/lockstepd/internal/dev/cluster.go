//go:build unix

package dev

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"lockstep/internal/clientconfig"
	"lockstep/internal/localcluster"
	"lockstep/internal/prose"
)

const (
	// stopTimeout is how long to wait for a graceful shutdown before killing the nodes.
	stopTimeout           = 15 * time.Second
	healthPollInterval    = 200 * time.Millisecond
	unhealthyWarningDelay = 30 * time.Second
)

// Config configures a development cluster.
type Config struct {
	// DataDir is the data directory.
	DataDir string
	// NodeCount is the cluster size, from 1 to localcluster.MaxNodes. If zero, an existing cluster keeps its
	// size and a new cluster has three nodes.
	NodeCount int
	// ClusterCount is the number of clusters, from 1 to MaxClusters. Multiple clusters form a federation. If
	// zero, Run starts the existing clusters, or creates one if there are none.
	ClusterCount int
	// BasePorts holds the port numbers at which a new cluster starts searching for free ports.
	BasePorts localcluster.BasePorts
	// InsecureHost, if set, makes the cluster listen on all interfaces and advertise this host name
	// or IPv4 address. Anyone who can connect gets full access.
	InsecureHost string
	// HTTPPort is the port for the plaintext HTTP API and the web UI. Zero disables both.
	HTTPPort uint16
	// RedisAddress is the first node's Redis address (see
	// localcluster.DirLayout.AssignRedisAddresses). The zero value disables the Redis listeners.
	RedisAddress netip.AddrPort
	// RequireRedisLogin requires Redis clients to authenticate with a password or a certificate.
	RequireRedisLogin bool
	// Color enables colored node names in the output.
	Color bool
	// Verbose shows node logs during a graceful shutdown, when they are normally hidden.
	Verbose bool
}

// Health is the state of a running cluster.
type Health struct {
	// Leader is the ID of the leader, or empty if there is no leader with a quorum.
	Leader string
	// RespondingNodeCount is the number of nodes that responded to the health check.
	RespondingNodeCount int
}

// Deps are the dependencies of a cluster.
type Deps struct {
	// BinaryPath is the path of the lockstepd executable.
	BinaryPath string
	// CheckHealth returns the health of a running cluster.
	CheckHealth func(context.Context, localcluster.DirLayout, *localcluster.Topology) Health
	// Out receives messages for the user and the nodes' output.
	Out io.Writer
	// ServeArgs lists extra arguments for `lockstepd serve`, such as a log level.
	ServeArgs []string
}

// Run starts the cluster and supervises it until ctx is canceled, then shuts it down gracefully.
// Closing forceCh during shutdown kills the nodes immediately. Run returns an error if the cluster
// fails to start or if every node has failed permanently.
func Run(ctx context.Context, forceCh <-chan struct{}, cfg Config, deps Deps) error {
	layout := localcluster.DirLayout{RootDir: cfg.DataDir, AdvertiseHost: cfg.InsecureHost}
	lock, err := layout.LockDataDir()
	if err != nil {
		return err
	}
	defer lock.Close()
	clusters, err := prepareClusterFiles(layout, cfg)
	if err != nil {
		return err
	}
	c := newSupervisor(clusters, cfg, deps)
	if cfg.HTTPPort != 0 {
		var httpServer io.Closer
		c.httpURL, httpServer, err = servePlaintextHTTP(layout, c.firstTopology, cfg.HTTPPort)
		if err != nil {
			return err
		}
		defer httpServer.Close()
	}
	if err := layout.WriteHTTPURLFile(c.httpURL); err != nil {
		return err
	}
	if cfg.RedisAddress.IsValid() {
		if err := c.enableRedis(cfg); err != nil {
			return err
		}
	}
	if cfg.InsecureHost != "" {
		if err := c.exposeOnAllInterfaces(); err != nil {
			return err
		}
	}
	return c.run(ctx, forceCh)
}

type supervisor struct {
	dirLayout       localcluster.DirLayout
	firstTopology   *localcluster.Topology
	deps            Deps
	processes       []*nodeProcess
	verbose         bool
	outputMu        sync.Mutex
	failedNodeCount atomic.Int32
	// httpURL is the URL of the plaintext HTTP API, or empty if it is disabled.
	httpURL string
	// anonymousRedisPrincipal is the principal for unauthenticated Redis clients, or empty if they must log in.
	anonymousRedisPrincipal string
	// otherClusters lists the remaining clusters in a federation. In processes, their nodes come after
	// the first cluster's nodes.
	otherClusters []clusterSpec
}

func newSupervisor(clusters []clusterSpec, cfg Config, deps Deps) *supervisor {
	c := &supervisor{
		dirLayout: clusters[0].dirLayout, firstTopology: clusters[0].topology, otherClusters: clusters[1:], deps: deps, verbose: cfg.Verbose,
	}
	if len(clusters) > 1 {
		c.deps.ServeArgs = slices.Concat(deps.ServeArgs, localcluster.FederationFlags(federationName))
	}
	for _, s := range clusters {
		c.addNodeProcesses(s, cfg.Color)
	}
	return c
}

func (sup *supervisor) addNodeProcesses(s clusterSpec, color bool) {
	for _, m := range s.topology.Members {
		prefix := m.Node + " | "
		if color {
			prefix = fmt.Sprintf("\x1b[%dm%s |\x1b[0m ", 36-len(sup.processes)%6, m.Node)
		}
		sup.processes = append(sup.processes, &nodeProcess{
			nodeID: m.Node, binaryPath: sup.deps.BinaryPath, dirLayout: s.dirLayout,
			args:   s.dirLayout.ServeArgs(m.Node, sup.deps.ServeArgs...),
			output: &linePrefixer{mu: &sup.outputMu, w: sup.deps.Out, prefix: []byte(prefix)},
			printf: sup.printf,
		})
	}
}

// printf prints a message without interleaving it with node output.
func (sup *supervisor) printf(format string, args ...any) {
	sup.outputMu.Lock()
	defer sup.outputMu.Unlock()
	fmt.Fprintf(sup.deps.Out, format+"\n", args...)
}

// superviseNode records the reason if the node fails permanently, so that `lockstep status` can show
// it.
func (sup *supervisor) superviseNode(ctx context.Context, node *nodeProcess) error {
	if err := node.dirLayout.SetDownReason(node.nodeID, ""); err != nil {
		sup.printf("%v", err)
	}
	failure := node.supervise(ctx)
	if failure != nil {
		if err := node.dirLayout.SetDownReason(node.nodeID, failure.Error()); err != nil {
			sup.printf("%v", err)
		}
	}
	return failure
}

func (sup *supervisor) run(ctx context.Context, forceCh <-chan struct{}) error {
	sup.printf("Starting %s (data directory: %s)", prose.Pluralize(len(sup.processes), "node"), sup.dirLayout.RootDir)
	supervised, stopSupervising := context.WithCancel(ctx)
	defer stopSupervising()
	exitCh := make(chan error, len(sup.processes))
	for _, node := range sup.processes {
		go func() { exitCh <- sup.superviseNode(supervised, node) }()
	}
	for _, s := range sup.allClusters() {
		go func() {
			if err := s.initCluster(supervised); err != nil && supervised.Err() == nil {
				sup.printf("Failed to create cluster %s: %v", s.topology.Cluster, err)
			}
		}()
	}
	go sup.printBannerWhenHealthy(supervised)

	var failures []error
	running := len(sup.processes)
	for running > 0 {
		select {
		case <-ctx.Done():
			sup.printf("Stopping")
			sup.stopNodes(forceCh, exitCh, running)
			return nil
		case err := <-exitCh:
			running--
			if err != nil {
				failures = append(failures, err)
				sup.failedNodeCount.Add(1)
				sup.printf("%v; %d of %d nodes are still running", err, running, len(sup.processes))
			}
		}
	}
	return errors.Join(failures...)
}

// stopNodes shuts down the nodes gracefully, and kills them if forceCh is closed or stopTimeout
// elapses.
func (sup *supervisor) stopNodes(forceCh <-chan struct{}, exitCh <-chan error, running int) {
	for _, node := range sup.processes {
		if !sup.verbose {
			node.output.startBuffering()
		}
		node.signal(syscall.SIGTERM)
	}
	timeoutCh := time.After(stopTimeout)
	kill := func() {
		for _, node := range sup.processes {
			node.signal(syscall.SIGKILL)
		}
	}
	for running > 0 {
		select {
		case <-exitCh:
			running--
		case <-forceCh:
			forceCh = nil
			kill()
		case <-timeoutCh:
			sup.printf("A node did not stop within %v; killing it", stopTimeout)
			kill()
		}
	}
}

// printBannerWhenHealthy waits for the cluster to become healthy and prints the banner. It prints a
// warning if that takes longer than unhealthyWarningDelay.
func (sup *supervisor) printBannerWhenHealthy(ctx context.Context) {
	startedAt := time.Now()
	warned := false
	for range time.Tick(healthPollInterval) {
		checkCtx, cancel := context.WithTimeout(ctx, 2*time.Second)
		health := sup.deps.CheckHealth(checkCtx, sup.dirLayout, sup.firstTopology)
		cancel()
		switch {
		case ctx.Err() != nil:
			return
		case health.Leader != "" && health.RespondingNodeCount >= len(sup.firstTopology.Members)-int(sup.failedNodeCount.Load()):
			if len(sup.otherClusters) > 0 {
				if err := setUpFederation(ctx, sup.allClusters()); err != nil {
					sup.printf("Failed to set up the federation: %v. Run `lockstep routes` to check its state.", err)
					return
				}
			}
			sup.printf("%s", sup.formatBanner(health, time.Since(startedAt)))
			return
		case !warned && time.Since(startedAt) > unhealthyWarningDelay:
			warned = true
			sup.printf("The cluster is still unhealthy after %v: %d of %d nodes are up (leader: %s). Restart with --log-level info for details.",
				unhealthyWarningDelay, health.RespondingNodeCount, len(sup.firstTopology.Members), cmp.Or(health.Leader, "none"))
		}
	}
}

// allMembers returns the nodes of all clusters, in the same order as sup.processes.
func (sup *supervisor) allMembers() (all []localcluster.Member) {
	for _, s := range sup.allClusters() {
		all = append(all, s.topology.Members...)
	}
	return all
}

func (sup *supervisor) formatBanner(h Health, took time.Duration) string {
	var b strings.Builder
	fmt.Fprintf(&b, "\nThe cluster is healthy (started in %.1fs):\n", took.Seconds())
	for _, m := range sup.allMembers() {
		more := ""
		if m.RedisAddress != "" {
			more = "  redis://" + sup.advertisedAddress(m.RedisAddress)
		}
		if m.Node == h.Leader {
			more += "  leader"
		}
		fmt.Fprintf(&b, "  %s  %s  admin http://%s%s\n", m.Node, m.Address, m.AdminAddress, more)
	}
	lockstep := filepath.Join(filepath.Dir(sup.deps.BinaryPath), "lockstep")
	if wd, err := os.Getwd(); err == nil {
		if relative, err := filepath.Rel(wd, lockstep); err == nil && !strings.HasPrefix(relative, "..") {
			lockstep = "./" + relative
		}
	}
	lockstep = prose.SafeShellArg(lockstep, "lockstep")
	dataFlag := ""
	// Add --data unless the CLI would find this cluster by default. A configuration file or an
	// environment variable could point it at a different one.
	if found, err := clientconfig.Resolve(clientconfig.Options{}); filepath.Clean(sup.dirLayout.RootDir) != "data" || err != nil ||
		found.DataDir != "data" {
		dataFlag = " --data " + prose.SafeShellArg(sup.dirLayout.RootDir, "DIR")
	}
	fmt.Fprintf(&b, "\nTry these commands in another terminal:\n"+
		"  %s lock /demo%s -- sh -c 'echo \"holding with token $LOCKSTEP_TOKEN\"; sleep 30'\n  %s locks%s\n",
		lockstep, dataFlag, lockstep, dataFlag)
	if sup.httpURL != "" {
		fmt.Fprintf(&b, "  curl %s/lockstep.v1.LeaseService/Acquire -d '{\"path\": \"/demo\"}'\n", sup.httpURL)
	}
	b.WriteString(sup.formatRedisHint(lockstep, dataFlag))
	if sup.httpURL != "" {
		fmt.Fprintf(&b, "\nThe web UI is at %s/\nTo generate sample traffic, run:\n  %s demo%s\n", sup.httpURL, lockstep, dataFlag)
	}
	return b.String() + sup.formatShardingHint(lockstep, dataFlag) + sup.formatRemoteClientHint() + "\nPress Ctrl-C to stop the cluster."
}
