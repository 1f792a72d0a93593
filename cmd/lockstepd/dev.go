//go:build unix

package main

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/netip"
	"os"
	"regexp"
	"strings"
	"sync"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/cmd/internal/nodeconfig"
	"lockstep/cmd/internal/version"
	"lockstep/cmd/lockstepd/internal/dev"
	"lockstep/internal/clientconfig"
	"lockstep/internal/localcluster"
)

func devCommand(stdout io.Writer) *cobra.Command {
	cfg := dev.Config{BasePorts: localcluster.DefaultBasePorts()}
	level := nodeconfig.New().Flags.Lookup("log-level")
	// At the info level, startup messages would bury the banner.
	level.DefValue = "warn"
	_ = level.Value.Set(level.DefValue) // cannot fail
	cmd := &cobra.Command{
		Use:   "dev",
		Short: "Run a local cluster for development",
		Long: `Start a local three-node cluster for development. Press Ctrl-C to stop it.

Certificates and configuration files are created on first start.
Clients find the cluster automatically in ./data, or through --data or LOCKSTEP_DATA. Fencing
tokens are as large as in production, so store them as 64-bit integers.

The web UI and HTTP API are available at http://127.0.0.1:7410 without TLS or authentication, so
every local user has full access. If a default port is in use, a free port is chosen instead.

By default, the cluster only listens on loopback. To connect from other containers, use
--insecure-host (see docs/deploy/docker.md).`,
		Example: `  # Start a cluster in ./data
  lockstepd dev

  # Also accept Redis lock clients
  lockstepd dev --redis 127.0.0.1:6379

  # Run as a Docker Compose or CI service named "lockstep"
  lockstepd dev --nodes 1 --data /var/lib/lockstep --insecure-host lockstep`,
		Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := checkDevFlags(cmd, cfg); err != nil {
				return err
			}
			cfg.Verbose = level.Value.String() == "debug"
			return runDevCluster(cmd.Context(), cfg, level.Value.String(), stdout)
		},
	}
	cmd.Flags().StringVar(&cfg.DataDir, "data", cmp.Or(os.Getenv(clientconfig.EnvDataDir), clientconfig.DefaultDataDir),
		"`directory` for cluster data, configuration and certificates; overrides $LOCKSTEP_DATA")
	cmd.Flags().IntVar(&cfg.NodeCount, "nodes", 0, "number of nodes in a new cluster, from 1 to 9 (default 3)")
	cmd.Flags().IntVar(&cfg.ClusterCount, "clusters", 0, "number of clusters to shard locks across, from 1 to 8 (default 1 on first start)")
	cmd.Flags().Uint16Var(&cfg.HTTPPort, "http-port", dev.DefaultHTTPPort, "`port` for the web UI and plaintext HTTP API, or 0 to disable")
	cmd.Flags().StringVar(&cfg.InsecureHost, "insecure-host", "",
		"listen on all interfaces and advertise this `host`; anyone who can connect gets full access")
	cmd.Flags().Func("redis", "accept Redis clients at this `address`; additional nodes use the next free ports", func(text string) error {
		var err error
		cfg.RedisAddress, err = netip.ParseAddrPort(strings.Replace(text, "localhost:", "127.0.0.1:", 1))
		if err != nil {
			return errors.New("must be an IP address and port, such as 127.0.0.1:6379")
		}
		return nil
	})
	cmd.Flags().BoolVar(&cfg.RequireRedisLogin, "redis-login", false, "require a password or certificate from Redis clients")
	cmd.Flags().AddFlag(level)
	return cmd
}

func checkDevFlags(cmd *cobra.Command, cfg dev.Config) error {
	changed, host := cmd.Flags().Changed, cfg.InsecureHost
	switch {
	case changed("nodes") && (cfg.NodeCount < 1 || cfg.NodeCount > localcluster.MaxNodes):
		return usageErrorf("dev: invalid --nodes %d: must be between 1 and %d", cfg.NodeCount, localcluster.MaxNodes)
	case changed("clusters") && (cfg.ClusterCount < 1 || cfg.ClusterCount > dev.MaxClusters):
		return usageErrorf("dev: invalid --clusters %d: must be between 1 and %d", cfg.ClusterCount, dev.MaxClusters)
	case changed("insecure-host") && (nodeconfig.IsWildcardHost(host) || !devHostPattern.MatchString(host)):
		return usageErrorf("dev: invalid --insecure-host %q: must be the host name or IPv4 address that clients connect to "+
			"(lowercase letters, digits, dashes and dots only)", host)
	case cfg.RequireRedisLogin && !cfg.RedisAddress.IsValid():
		return usageErrorf("dev: --redis-login requires --redis, for example --redis 127.0.0.1:6379")
	case cfg.RedisAddress.IsValid() && !cfg.RedisAddress.Addr().IsLoopback() && host == "":
		return usageErrorf("dev: --redis %s is not a loopback address: use 127.0.0.1, or add --insecure-host to allow remote clients",
			cfg.RedisAddress)
	}
	return nil
}

var devHostPattern = regexp.MustCompile(`^[a-z0-9][a-z0-9-]*(\.[a-z0-9-]+)*$`)

func runDevCluster(parent context.Context, cfg dev.Config, level string, stdout io.Writer) error {
	program, err := os.Executable()
	if err != nil {
		return err
	}
	if f, ok := stdout.(*os.File); ok {
		cfg.Color = term.IsTerminal(int(f.Fd())) && os.Getenv("NO_COLOR") == ""
	}
	ctx, forceCh, release := newShutdownContext(parent)
	defer release()
	checker := devHealthChecker{needsLeaderTransfer: cfg.RedisAddress.IsValid()}
	defer checker.close()
	return dev.Run(ctx, forceCh, cfg, dev.Deps{
		BinaryPath:  program,
		CheckHealth: checker.checkHealth,
		Out:         stdout,
		ServeArgs:   []string{"--log-level", level},
	})
}

type devHealthChecker struct {
	// mu is held during a health check.
	mu     sync.Mutex
	client *client.Client
	// needsLeaderTransfer requests a one-time leadership transfer to the first node. Redis clients do not follow
	// the leader, so this avoids forwarding every command from the address shown in the banner.
	needsLeaderTransfer bool
}

func (d *devHealthChecker) checkHealth(ctx context.Context, l localcluster.DirLayout, p *localcluster.Topology) dev.Health {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.client == nil {
		c, err := client.Open(ctx, client.WithDataDir(l.RootDir), client.WithEndpoints(p.LocalAddresses()...),
			client.WithAgent(version.UserAgent("lockstepd-dev")))
		if err != nil {
			return dev.Health{}
		}
		d.client = c
	}
	var mu sync.Mutex
	var h dev.Health
	var wg sync.WaitGroup
	for _, m := range p.Members {
		wg.Go(func() {
			s, err := admin.New(d.client).Status(ctx, p.LocalAddress(m))
			mu.Lock()
			defer mu.Unlock()
			if err == nil {
				h.RespondingNodeCount++
				if s.Serving && s.Quorum {
					h.Leader = m.Node
				}
			}
		})
	}
	wg.Wait()
	if first := p.Members[0].Node; d.needsLeaderTransfer && h.Leader != "" && h.Leader != first && h.RespondingNodeCount == len(p.Members) {
		d.needsLeaderTransfer = false
		_, _ = admin.New(d.client).TransferLeadership(ctx, first) // best effort
		return dev.Health{RespondingNodeCount: h.RespondingNodeCount}
	}
	if h.Leader != "" {
		d.closeLocked() // this is usually the last check, and an open client would keep waking the nodes
	}
	return h
}

func (d *devHealthChecker) close() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.closeLocked()
}

func (d *devHealthChecker) closeLocked() {
	if d.client != nil {
		_ = d.client.Close()
		d.client = nil
	}
}
