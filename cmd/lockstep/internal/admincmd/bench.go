package admincmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"lockstep/client"
	"lockstep/cmd/internal/cmdline"
	"lockstep/cmd/internal/render"
	"lockstep/cmd/lockstep/internal/bench"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/internal/clientconfig"
	"lockstep/internal/localcluster"
)

// tempClusterStartTimeout is how long to wait for a temporary cluster to elect a leader.
const tempClusterStartTimeout = 60 * time.Second

type benchFlags struct {
	clientCounts             []int
	maxConnections           int
	lockCount                int
	addConnPerClientWorkload bool
	lockstepdPath            string
	cfg                      bench.Config
	format                   *render.Format
}

func benchCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	f := &benchFlags{cfg: bench.DefaultConfig()}
	cmd := &cobra.Command{
		Use:   "bench",
		Short: "Benchmark lock throughput and latency",
		Long: `Run concurrent clients that acquire and release locks as fast as possible. The command reports
the median throughput, in acquire/release cycles per second, and latency over several runs.`,
		Example: `  lockstep bench
  lockstep bench --clients 1,64 --runs 5 --duration 10s
  lockstep bench --clients 50 --locks 10 -o json
  lockstep bench --cluster-binary bin/lockstepd`,
		Args: cli.ExactArgs(),
		RunE: func(cmd *cobra.Command, _ []string) error { return runBench(cmd.Context(), conn, out, f) },
	}
	flags := cmd.Flags()
	flags.IntSliceVar(&f.clientCounts, "clients", []int{1, 16, 64, 256}, "numbers of concurrent clients to benchmark")
	flags.IntVar(&f.maxConnections, "connections", 4, "maximum number of connections shared by the clients")
	flags.IntVar(&f.lockCount, "locks", 0, "number of locks to contend for (default: one per client)")
	flags.BoolVar(&f.addConnPerClientWorkload, "each", false, "also run the benchmark with one connection per client")
	flags.IntVar(&f.cfg.RunsPerWorkload, "runs", f.cfg.RunsPerWorkload, "number of runs per client count")
	flags.DurationVar(&f.cfg.Duration, "duration", f.cfg.Duration, "duration of each run")
	flags.DurationVar(&f.cfg.Warmup, "warmup", f.cfg.Warmup, "warm-up time before each run")
	flags.StringVar(&f.cfg.PathPrefix, "prefix", f.cfg.PathPrefix, "path prefix for the benchmark locks")
	flags.StringVar(&f.lockstepdPath, "cluster-binary", "", "benchmark a temporary cluster started from this lockstepd `binary`")
	f.format = render.AddOutputFlag(cmd)
	cmdline.GroupFlags(cmd, "Workload", "clients", "connections", "locks", "each", "prefix")
	cmdline.GroupFlags(cmd, "Timing", "runs", "duration", "warmup")
	return cmd
}

func runBench(ctx context.Context, conn *cli.Connector, out cli.Output, f *benchFlags) error {
	for _, n := range f.clientCounts {
		f.cfg.Workloads = append(f.cfg.Workloads,
			bench.Workload{ClientCount: n, ConnectionCount: min(n, f.maxConnections), LockCount: f.lockCount})
	}
	for _, n := range f.clientCounts {
		if f.addConnPerClientWorkload && n > f.maxConnections { // otherwise every client already has a dedicated connection
			f.cfg.Workloads = append(f.cfg.Workloads, bench.Workload{ClientCount: n, LockCount: f.lockCount})
		}
	}
	if err := f.cfg.Validate(); err != nil {
		return cli.Usagef("lockstep bench: %w", err)
	}
	if f.lockstepdPath != "" {
		stop, err := startTempCluster(ctx, conn, out, f.lockstepdPath)
		if err != nil {
			return err
		}
		defer stop()
	}
	var m benchOutput
	var err error
	m.Rows, err = bench.Run(ctx, f.cfg, conn.OpenPool, func(row bench.Workload, run int) {
		fmt.Fprintf(out.Stderr, "%d clients, run %d of %d ...\n", row.ClientCount, run, f.cfg.RunsPerWorkload)
	})
	if err != nil {
		return err
	}
	return writeBenchOutput(out, *f.format, m)
}

type benchOutput struct {
	Rows []bench.Measurement `json:"rows"`
}

func writeBenchOutput(out cli.Output, format render.Format, m benchOutput) error {
	if format != render.FormatTable {
		return render.EncodeDocument(out.Stdout, format, m)
	}
	return bench.WriteTable(out.Stdout, m.Rows)
}

// startTempCluster starts a cluster in a temporary directory and points conn at it. The returned function
// stops the cluster and removes the directory.
func startTempCluster(ctx context.Context, conn *cli.Connector, out cli.Output, binary string) (stop func(), err error) {
	dir, err := os.MkdirTemp("", "lockstep-bench-")
	if err != nil {
		return nil, err
	}
	data := filepath.Join(dir, "data")
	log, err := os.Create(filepath.Join(dir, "log"))
	if err != nil {
		return nil, err
	}
	daemon, err := startDevClusterProcess(binary, data, log)
	if err != nil {
		_ = os.RemoveAll(dir)
		return nil, fmt.Errorf("lockstep bench: failed to start the cluster: %w", err)
	}
	stop = func() {
		daemon.Signal(syscall.SIGTERM)
		<-daemon.ExitedCh()
		_ = log.Close()
		_ = os.RemoveAll(dir)
	}
	conn.ConfigOptions = clientconfig.Options{
		DataDir: data, Cluster: conn.ConfigOptions.Cluster, ConfigFile: conn.ConfigOptions.ConfigFile, Transport: conn.ConfigOptions.Transport,
	}
	for _, name := range []string{clientconfig.EnvEndpoints, clientconfig.EnvCA, clientconfig.EnvCert, clientconfig.EnvKey} {
		_ = os.Unsetenv(name) // these variables refer to the user's own cluster
	}
	ctx, cancel := context.WithTimeout(ctx, tempClusterStartTimeout)
	defer cancel()
	for {
		err := conn.WithClient(ctx, checkCanOpenSession)
		if err == nil {
			return stop, nil
		}
		if !cli.Sleep(ctx, cli.PollInterval) {
			_, _ = fmt.Fprintf(out.Stderr, "see the cluster's log: %s\n", log.Name())
			daemon.Signal(syscall.SIGTERM)
			return nil, fmt.Errorf("lockstep bench: the cluster did not start: %w", err)
		}
	}
}

// startDevClusterProcess starts a development cluster that does not outlive this process.
func startDevClusterProcess(binary, data string, log *os.File) (*localcluster.Process, error) {
	path, err := exec.LookPath(binary)
	if err != nil && !errors.Is(err, exec.ErrDot) {
		return nil, err
	}
	return localcluster.StartProcess(localcluster.Command{
		Path: path, Args: []string{"dev", "--data", data}, OnLine: func(line []byte) { _, _ = log.Write(line) },
	})
}

func checkCanOpenSession(ctx context.Context, c *client.Client) error {
	s, err := c.NewSession(ctx)
	if err != nil {
		return err
	}
	return s.End(ctx)
}
