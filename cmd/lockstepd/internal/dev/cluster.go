//go:build unix

package dev

import (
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
	// stopTimeout is how long the nodes may take to stop cleanly.
	stopTimeout = 15 * time.Second
	// healthInterval is how often the cluster's health is checked until it is healthy.
	healthInterval = 200 * time.Millisecond
	// healthTimeout is how long the cluster may take to become healthy before the user is told.
	healthTimeout = 30 * time.Second
)

// Config configures a development cluster.
type Config struct {
	// Data is the data directory.
	Data string
	// Nodes is the size of a new cluster, 1 to localcluster.MaxNodes. 0 means the size of the existing cluster,
	// or three for a new one.
	Nodes int
	// Clusters is the number of clusters, 1 to MaxClusters. Several form a federation. 0 means those that exist, or one.
	Clusters int
	// Ports are the first ports that a new cluster tries.
	Ports localcluster.Ports
	// HTTPPort is the port of the HTTP API without TLS, or 0 for none.
	HTTPPort uint16
	// Redis is the address of the first node's Redis port, as for localcluster.Layout.PickRedis. If it is zero, the nodes have none.
	Redis netip.AddrPort
	// RedisLogin makes clients of that port show a password or a certificate.
	RedisLogin bool
	// Color prints the names of the nodes in color.
	Color bool
	// Verbose also shows what the nodes log while they stop cleanly.
	Verbose bool
}

// Health is the state of a running cluster.
type Health struct {
	// Leader is the node that serves as leader with a quorum, or empty.
	Leader string
	// Responding is the number of nodes that answer.
	Responding int
}

// Deps are the dependencies of a cluster.
type Deps struct {
	// Binary is the path of the lockstepd executable.
	Binary string
	// Ask returns the health of a running cluster.
	Ask func(context.Context, localcluster.Layout, *localcluster.Plan) Health
	// Out receives messages for the user and the nodes' output.
	Out io.Writer
	// Serve are additional arguments of `lockstepd serve`, such as a log level.
	Serve []string
}

// Run starts the cluster and keeps it running until ctx ends. Then it stops the cluster cleanly, or
// at once when hurry is closed. It returns an error if the cluster could not be started, or if no
// node can be restarted.
func Run(ctx context.Context, hurry <-chan struct{}, cfg Config, deps Deps) error {
	layout := localcluster.Layout{Root: cfg.Data}
	lock, err := layout.Claim()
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
	if err := layout.SetHTTP(c.api); err != nil {
		return err
	}
	if cfg.Redis.IsValid() {
		if err := c.openRedis(cfg); err != nil {
			return err
		}
	}
	return c.run(ctx, hurry)
}

type cluster struct {
	layout   localcluster.Layout
	plan     *localcluster.Plan
	deps     Deps
	children []*child
	verbose  bool
	out      sync.Mutex
	given    atomic.Int32
	// api is the URL of the HTTP API without TLS, or "".
	api string
	// anonymous is the principal of Redis clients without credentials, or "".
	anonymous string
	// others has the further clusters of a federation. Their nodes follow those of the first in children.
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
			args:   s.layout.Serve(m.Node, c.deps.Serve...),
			output: &prefixer{mu: &c.out, w: c.deps.Out, prefix: []byte(prefix)},
			say:    c.say,
		})
	}
}

// say prints a message between the nodes' lines.
func (c *cluster) say(format string, args ...any) {
	c.out.Lock()
	defer c.out.Unlock()
	fmt.Fprintf(c.deps.Out, format+"\n", args...)
}

// keep keeps a node running. If it gives the node up, it records the reason for `lockstep status`.
func (c *cluster) keep(ctx context.Context, node *child) error {
	if err := node.layout.SetDown(node.name, ""); err != nil {
		c.say("%v", err)
	}
	given := node.supervise(ctx)
	if given != nil {
		if err := node.layout.SetDown(node.name, given.Error()); err != nil {
			c.say("%v", err)
		}
	}
	return given
}

func (c *cluster) run(ctx context.Context, hurry <-chan struct{}) error {
	c.say("Starting %d nodes; their data is in %s", len(c.children), c.layout.Root)
	supervised, stopSupervising := context.WithCancel(ctx)
	defer stopSupervising()
	ended := make(chan error, len(c.children))
	for _, ch := range c.children {
		go func() { ended <- c.keep(supervised, ch) }()
	}
	go c.announce(supervised)

	var given []error
	running := len(c.children)
	for running > 0 {
		select {
		case <-ctx.Done():
			c.say("Stopping")
			c.stop(hurry, ended, running)
			return nil
		case err := <-ended:
			running--
			if err != nil {
				given = append(given, err)
				c.given.Add(1)
				c.say("%v; %d of %d nodes are left", err, running, len(c.children))
			}
		}
	}
	return errors.Join(given...)
}

// stop stops the children cleanly. It kills them when hurry is closed or after stopTimeout.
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
			c.say("A node did not stop within %v; killing it", stopTimeout)
			kill()
		}
	}
}

// announce prints once that the cluster is healthy. Before that, it may report that this takes
// long.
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
					c.say("The clusters could not be joined: %v. See `lockstep routes`.", err)
					return
				}
			}
			c.say("%s", c.banner(health, time.Since(began)))
			return
		case !told && time.Since(began) > healthTimeout:
			told = true
			c.say("The cluster is not healthy after %v: %d of %d nodes respond, the leader is %q. Use --log-level info to see why.",
				healthTimeout, health.Responding, len(c.plan.Members), health.Leader)
		}
	}
}

// members returns the nodes of all clusters, in the order of children.
func (c *cluster) members() (all []localcluster.Member) {
	for _, s := range c.sites() {
		all = append(all, s.plan.Members...)
	}
	return all
}

// banner describes the healthy cluster and suggests first commands.
func (c *cluster) banner(h Health, took time.Duration) string {
	var b strings.Builder
	fmt.Fprintf(&b, "\nThe cluster is healthy after %.1f s. Its nodes:\n", took.Seconds())
	for _, m := range c.members() {
		more := ""
		if m.Redis != "" {
			more = "  redis://" + m.Redis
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
	lockstep = prose.ShellArg(lockstep, "lockstep")
	where := ""
	// Without a flag, a configuration file or a variable may lead to another cluster.
	if found, err := clientconfig.Find(clientconfig.Request{}); filepath.Clean(c.layout.Root) != "data" || err != nil ||
		found.DataDir != "data" {
		where = " --data " + prose.ShellArg(c.layout.Root, "DIR")
	}
	fmt.Fprintf(&b, "Try, in another terminal:\n"+
		"  %s lock /demo%s -- sh -c 'echo \"holding with token $LOCKSTEP_TOKEN\"; sleep 30'\n  %s locks%s\n",
		lockstep, where, lockstep, where)
	if c.api != "" {
		fmt.Fprintf(&b, "  curl %s/lockstep.v1.LeaseService/Acquire -d '{\"path\": \"/demo\"}'\n", c.api)
	}
	b.WriteString(c.tryRedis(lockstep, where))
	if c.api != "" {
		fmt.Fprintf(&b, "The web UI is at %s/ and this generates traffic for it:\n  %s demo%s\n", c.api, lockstep, where)
	}
	return b.String() + c.tryRoutes(lockstep, where) + "Ctrl-C stops the cluster.\n"
}
