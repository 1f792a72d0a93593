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
	stopTimeout = 15 * time.Second
	// healthInterval is the polling interval for health checks during startup.
	healthInterval = 200 * time.Millisecond
	// healthTimeout is how long to wait for a healthy cluster before printing a warning.
	healthTimeout = 30 * time.Second
)

// Config configures a development cluster.
type Config struct {
	// Data is the data directory.
	Data string
	// Nodes is the cluster size, from 1 to localcluster.MaxNodes. If zero, an existing cluster keeps its
	// size and a new cluster has three nodes.
	Nodes int
	// Clusters is the number of clusters, from 1 to MaxClusters. Multiple clusters form a federation. If
	// zero, Run starts the existing clusters, or creates one if there are none.
	Clusters int
	// Ports holds the port numbers at which a new cluster starts searching for free ports.
	Ports localcluster.BasePorts
	// InsecureHost, if set, makes the cluster listen on all interfaces and advertise this host name
	// or IPv4 address. Anyone who can connect gets full access.
	InsecureHost string
	// HTTPPort is the port for the plaintext HTTP API and the web UI. Zero disables both.
	HTTPPort uint16
	// Redis is the first node's Redis address (see localcluster.DirLayout.AssignRedisAddresses). The zero value
	// disables the Redis listeners.
	Redis netip.AddrPort
	// RedisLogin requires Redis clients to authenticate with a password or a certificate.
	RedisLogin bool
	// Color enables colored node names in the output.
	Color bool
	// Verbose shows node logs during a graceful shutdown, when they are normally hidden.
	Verbose bool
}

// Health is the state of a running cluster.
type Health struct {
	// Leader is the ID of the leader, or empty if there is no leader with a quorum.
	Leader string
	// Responding is the number of nodes that responded to the health check.
	Responding int
}

// Deps are the dependencies of a cluster.
type Deps struct {
	// Binary is the path of the lockstepd executable.
	Binary string
	// Ask returns the health of a running cluster.
	Ask func(context.Context, localcluster.DirLayout, *localcluster.Topology) Health
	// Out receives messages for the user and the nodes' output.
	Out io.Writer
	// Serve lists extra arguments for `lockstepd serve`, such as a log level.
	Serve []string
}

// Run starts the cluster and supervises it until ctx is canceled, then shuts it down gracefully.
// Closing hurry during shutdown kills the nodes immediately. Run returns an error if the cluster fails
// to start or if every node has failed permanently.
func Run(ctx context.Context, hurry <-chan struct{}, cfg Config, deps Deps) error {
	layout := localcluster.DirLayout{RootDir: cfg.Data, AdvertiseHost: cfg.InsecureHost}
	lock, err := layout.LockDataDir()
	if err != nil {
		return err
	}
	defer lock.Close()
	sites, err := prepare(layout, cfg)
	if err != nil {
		return err
	}
	c := newCluster(sites, cfg, deps)
	if cfg.HTTPPort != 0 {
		var plain io.Closer
		c.api, plain, err = servePlain(layout, c.plan, cfg.HTTPPort)
		if err != nil {
			return err
		}
		defer plain.Close()
	}
	if err := layout.WriteHTTPURLFile(c.api); err != nil {
		return err
	}
	if cfg.Redis.IsValid() {
		if err := c.openRedis(cfg); err != nil {
			return err
		}
	}
	if cfg.InsecureHost != "" {
		if err := c.expose(); err != nil {
			return err
		}
	}
	return c.run(ctx, hurry)
}

type cluster struct {
	layout   localcluster.DirLayout
	plan     *localcluster.Topology
	deps     Deps
	children []*child
	verbose  bool
	out      sync.Mutex
	given    atomic.Int32
	// api is the URL of the plaintext HTTP API, or empty if it is disabled.
	api string
	// anonymous is the principal for unauthenticated Redis clients, or empty if they must log in.
	anonymous string
	// others lists the remaining clusters in a federation. In children, their nodes come after the first
	// cluster's nodes.
	others []site
}

func newCluster(sites []site, cfg Config, deps Deps) *cluster {
	c := &cluster{layout: sites[0].layout, plan: sites[0].plan, others: sites[1:], deps: deps, verbose: cfg.Verbose}
	if len(sites) > 1 {
		c.deps.Serve = slices.Concat(deps.Serve, localcluster.FederationFlags(federationName))
	}
	for _, s := range sites {
		c.addChildren(s, cfg.Color)
	}
	return c
}

func (c *cluster) addChildren(s site, color bool) {
	for _, m := range s.plan.Members {
		prefix := m.Node + " | "
		if color {
			prefix = fmt.Sprintf("\x1b[%dm%s |\x1b[0m ", 36-len(c.children)%6, m.Node)
		}
		c.children = append(c.children, &child{
			name: m.Node, path: c.deps.Binary, layout: s.layout,
			args:   s.layout.ServeArgs(m.Node, c.deps.Serve...),
			output: &prefixer{mu: &c.out, w: c.deps.Out, prefix: []byte(prefix)},
			say:    c.printf,
		})
	}
}

// printf prints a message without interleaving it with node output.
func (c *cluster) printf(format string, args ...any) {
	c.out.Lock()
	defer c.out.Unlock()
	fmt.Fprintf(c.deps.Out, format+"\n", args...)
}

// keep supervises a node. If the node fails permanently, keep records the reason so that `lockstep
// status` can show it.
func (c *cluster) keep(ctx context.Context, node *child) error {
	if err := node.layout.SetDownReason(node.name, ""); err != nil {
		c.printf("%v", err)
	}
	given := node.supervise(ctx)
	if given != nil {
		if err := node.layout.SetDownReason(node.name, given.Error()); err != nil {
			c.printf("%v", err)
		}
	}
	return given
}

func (c *cluster) run(ctx context.Context, hurry <-chan struct{}) error {
	c.printf("Starting %s (data directory: %s)", prose.Pluralize(len(c.children), "node"), c.layout.RootDir)
	supervised, stopSupervising := context.WithCancel(ctx)
	defer stopSupervising()
	ended := make(chan error, len(c.children))
	for _, ch := range c.children {
		go func() { ended <- c.keep(supervised, ch) }()
	}
	for _, s := range c.sites() {
		go func() {
			if err := s.initCluster(supervised); err != nil && supervised.Err() == nil {
				c.printf("Failed to create cluster %s: %v", s.plan.Cluster, err)
			}
		}()
	}
	go c.announce(supervised)

	var given []error
	running := len(c.children)
	for running > 0 {
		select {
		case <-ctx.Done():
			c.printf("Stopping")
			c.stop(hurry, ended, running)
			return nil
		case err := <-ended:
			running--
			if err != nil {
				given = append(given, err)
				c.given.Add(1)
				c.printf("%v; %d of %d nodes are still running", err, running, len(c.children))
			}
		}
	}
	return errors.Join(given...)
}

// stop shuts down the children gracefully, and kills them if hurry is closed or stopTimeout elapses.
func (c *cluster) stop(hurry <-chan struct{}, ended <-chan error, running int) {
	for _, ch := range c.children {
		if !c.verbose {
			ch.output.withhold()
		}
		ch.signal(syscall.SIGTERM)
	}
	late := time.After(stopTimeout)
	kill := func() {
		for _, ch := range c.children {
			ch.signal(syscall.SIGKILL)
		}
	}
	for running > 0 {
		select {
		case <-ended:
			running--
		case <-hurry:
			hurry = nil
			kill()
		case <-late:
			c.printf("A node did not stop within %v; killing it", stopTimeout)
			kill()
		}
	}
}

// announce waits for the cluster to become healthy and prints the banner. It prints a warning if that
// takes longer than healthTimeout.
func (c *cluster) announce(ctx context.Context) {
	began := time.Now()
	told := false
	for range time.Tick(healthInterval) {
		asking, cancel := context.WithTimeout(ctx, 2*time.Second)
		health := c.deps.Ask(asking, c.layout, c.plan)
		cancel()
		switch {
		case ctx.Err() != nil:
			return
		case health.Leader != "" && health.Responding >= len(c.plan.Members)-int(c.given.Load()):
			if len(c.others) > 0 {
				if err := federate(ctx, c.sites()); err != nil {
					c.printf("Failed to set up the federation: %v. Run `lockstep routes` to check its state.", err)
					return
				}
			}
			c.printf("%s", c.banner(health, time.Since(began)))
			return
		case !told && time.Since(began) > healthTimeout:
			told = true
			c.printf("The cluster is still unhealthy after %v: %d of %d nodes are up (leader: %s). Restart with --log-level info for details.",
				healthTimeout, health.Responding, len(c.plan.Members), cmp.Or(health.Leader, "none"))
		}
	}
}

// members returns the nodes of all clusters, in the same order as c.children.
func (c *cluster) members() (all []localcluster.Member) {
	for _, s := range c.sites() {
		all = append(all, s.plan.Members...)
	}
	return all
}

// banner lists the nodes and suggests some commands to try.
func (c *cluster) banner(h Health, took time.Duration) string {
	var b strings.Builder
	fmt.Fprintf(&b, "\nThe cluster is healthy (started in %.1fs):\n", took.Seconds())
	for _, m := range c.members() {
		more := ""
		if m.Redis != "" {
			more = "  redis://" + c.advertised(m.Redis)
		}
		if m.Node == h.Leader {
			more += "  leader"
		}
		fmt.Fprintf(&b, "  %s  %s  admin http://%s%s\n", m.Node, m.Address, m.Admin, more)
	}
	lockstep := filepath.Join(filepath.Dir(c.deps.Binary), "lockstep")
	if wd, err := os.Getwd(); err == nil {
		if relative, err := filepath.Rel(wd, lockstep); err == nil && !strings.HasPrefix(relative, "..") {
			lockstep = "./" + relative
		}
	}
	lockstep = prose.SafeShellArg(lockstep, "lockstep")
	where := ""
	// Add --data unless the CLI would find this cluster by default. A configuration file or an
	// environment variable could point it at a different one.
	if found, err := clientconfig.Resolve(clientconfig.Options{}); filepath.Clean(c.layout.RootDir) != "data" || err != nil ||
		found.DataDir != "data" {
		where = " --data " + prose.SafeShellArg(c.layout.RootDir, "DIR")
	}
	fmt.Fprintf(&b, "\nTry these commands in another terminal:\n"+
		"  %s lock /demo%s -- sh -c 'echo \"holding with token $LOCKSTEP_TOKEN\"; sleep 30'\n  %s locks%s\n",
		lockstep, where, lockstep, where)
	if c.api != "" {
		fmt.Fprintf(&b, "  curl %s/lockstep.v1.LeaseService/Acquire -d '{\"path\": \"/demo\"}'\n", c.api)
	}
	b.WriteString(c.tryRedis(lockstep, where))
	if c.api != "" {
		fmt.Fprintf(&b, "\nThe web UI is at %s/\nTo generate sample traffic, run:\n  %s demo%s\n", c.api, lockstep, where)
	}
	return b.String() + c.tryRoutes(lockstep, where) + c.tryRemote() + "\nPress Ctrl-C to stop the cluster."
}
