package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"time"

	"github.com/spf13/cobra"

	"lockstep/client"
	"lockstep/cmd/internal/version"
	"lockstep/internal/clientconfig"
)

// DefaultTimeout is the default value for --timeout.
const DefaultTimeout = 10 * time.Second

// Connector connects to the cluster selected by the global flags. Its fields are set during flag
// parsing, and commands may modify them before connecting.
type Connector struct {
	// ConfigOptions selects the cluster and the certificates.
	ConfigOptions clientconfig.Options
	// Timeout is how long to retry while the cluster is unavailable.
	Timeout time.Duration
	// UseAnyNode makes the client prefer the nodes in --endpoints. It is set by commands that do
	// not need the leader.
	UseAnyNode bool
	// UseNearestNode sends watches and stale reads to the nearest node.
	UseNearestNode bool
	// ProcessLabel identifies this process in the audit log. It defaults to the binary name and version.
	ProcessLabel string
	// SessionTTL overrides the default session TTL if it is nonzero.
	SessionTTL time.Duration
	// Dial, if not nil, replaces client.Open. Tests use it to run commands on a simulated network.
	Dial func(context.Context) (*client.Client, error)

	// isSingleClusterCommand is set if the command applies to a single cluster in a federation.
	isSingleClusterCommand bool
	// canSuggestStaleRead is set if the command supports --stale but the user did not pass it.
	canSuggestStaleRead bool
	verbose             bool
	logWriter           io.Writer
}

// NewConnector adds the global flags to root, and returns the Connector that they configure. --verbose writes to log.
func NewConnector(root *cobra.Command, log io.Writer) *Connector {
	conn := &Connector{logWriter: log}
	flags := root.PersistentFlags()
	flags.StringSliceVar(&conn.ConfigOptions.Endpoints, "endpoints", nil, "comma-separated node `addresses`")
	flags.StringVar(&conn.ConfigOptions.DataDir, "data", "", "data `directory` of a \"lockstepd dev\" cluster (default ./data)")
	flags.StringVar(&conn.ConfigOptions.CA, "ca", "", "CA certificate `file` (PEM)")
	flags.StringVar(&conn.ConfigOptions.Cert, "cert", "", "client certificate `file` (PEM)")
	flags.StringVar(&conn.ConfigOptions.Key, "key", "", "client private key `file` (PEM)")
	flags.StringVar(&conn.ConfigOptions.Cluster, "cluster", "",
		"`name` of the cluster to connect to")
	flags.StringVar(&conn.ConfigOptions.ConfigFile, "config", "", "client configuration `file` to use instead of the default files")
	flags.StringVar(&conn.ConfigOptions.Transport, "transport", "",
		"transport `protocol`: auto, quic or tcp (default auto)")
	flags.DurationVar(&conn.Timeout, "timeout", DefaultTimeout,
		"how long to keep retrying if the cluster is unavailable; see also --wait in lock, acquire and convert")
	flags.BoolVarP(&conn.verbose, "verbose", "v", false, "log connections and retries to standard error")
	_ = root.RegisterFlagCompletionFunc("cluster", CompleteClusterName(conn))
	_ = root.RegisterFlagCompletionFunc("transport",
		cobra.FixedCompletions([]string{"auto", "quic", "tcp"}, cobra.ShellCompDirectiveNoFileComp))
	return conn
}

// Open connects to the cluster.
func (conn *Connector) Open(ctx context.Context) (*client.Client, error) {
	return conn.OpenPool(ctx, 1)
}

// OpenPool connects to the cluster and spreads sessions over the given number of connections.
func (conn *Connector) OpenPool(ctx context.Context, connections int) (*client.Client, error) {
	c, err := conn.dial(ctx, connections)
	if err != nil {
		c, err = conn.dialInFederation(ctx, connections, err)
	}
	if err == nil && conn.isSingleClusterCommand {
		conn.PrintSingleClusterNotice(c)
	}
	return c, err
}

func (conn *Connector) dial(ctx context.Context, connections int) (*client.Client, error) {
	if conn.Timeout <= 0 {
		return nil, Usagef("lockstep: invalid --timeout %v: must be positive", conn.Timeout)
	}
	options := []client.Option{
		client.WithAgent(cmp.Or(conn.ProcessLabel, version.UserAgent("lockstep"))), client.WithRequestTimeout(conn.Timeout),
		client.WithConnections(connections), client.WithSessionTTL(conn.SessionTTL),
		client.WithBreakerTimeout(0), // keep retrying until --timeout
		client.WithDataDir(conn.ConfigOptions.DataDir),
		client.WithTLSFiles(conn.ConfigOptions.CA, conn.ConfigOptions.Cert, conn.ConfigOptions.Key),
		client.WithConfigFile(conn.ConfigOptions.ConfigFile), client.WithCluster(conn.ConfigOptions.Cluster),
		client.WithTransport(conn.ConfigOptions.Transport),
	}
	if conn.UseAnyNode && len(conn.ConfigOptions.Endpoints) > 0 {
		options = append(options, client.WithPreferredEndpoints())
	}
	if conn.UseNearestNode {
		options = append(options, client.WithNearestReads())
	}
	if conn.verbose {
		options = append(options, client.WithLogger(slog.New(slog.NewTextHandler(conn.logWriter, &slog.HandlerOptions{Level: slog.LevelDebug}))))
	}
	ctx, cancel := context.WithTimeout(ctx, conn.Timeout)
	defer cancel()
	if conn.Dial != nil {
		return conn.Dial(ctx)
	}
	c, err := client.Open(ctx, append(options, client.WithEndpoints(conn.ConfigOptions.Endpoints...))...)
	if errors.Is(err, client.ErrUnavailable) && !errors.Is(err, client.ReasonIncompatibleVersion) {
		if only := conn.ResolveConfig().Transport.Value; only != "" && only != "auto" {
			err = fmt.Errorf("%w; only %s was tried (use --transport auto to try both TCP and QUIC)", err, only)
		}
	}
	return c, err
}

// WithClient connects, runs fn with the command's timeout, and closes the connection.
func (conn *Connector) WithClient(ctx context.Context, fn func(context.Context, *client.Client) error) error {
	c, err := conn.Open(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(ctx, conn.Timeout)
	defer cancel()
	err = fn(ctx, c)
	if conn.canSuggestStaleRead && errors.Is(err, client.ErrUnavailable) && !errors.Is(err, client.ReasonMoving) {
		return fmt.Errorf("%w: %w", errReadNeedsQuorum, err)
	}
	return err
}

// WrapRunE returns a cobra RunE function that calls fn through [Connector.WithClient].
func (conn *Connector) WrapRunE(fn func(ctx context.Context, c *client.Client, args []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		return conn.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error { return fn(ctx, c, args) })
	}
}

// ResolveConfig returns the endpoints and certificates in use. If the configuration is invalid, it returns an
// empty result and leaves Open to report the error.
func (conn *Connector) ResolveConfig() *clientconfig.ResolvedConfig {
	found, _ := clientconfig.Resolve(conn.ConfigOptions)
	return cmp.Or(found, new(clientconfig.ResolvedConfig))
}
