//go:build unix

package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"lockstep/cmd/internal/nodeconfig"
	"lockstep/cmd/lockstepd/internal/exitcode"
	"lockstep/nodes"
)

// maxHealthResponseBytes limits the size of a health response, which is a single line.
const maxHealthResponseBytes = 4 << 10

// healthCommand returns `lockstepd health`. defaultFile is the default configuration file, which may be
// missing.
func healthCommand(stdout io.Writer, defaultFile string) *cobra.Command {
	nodeCfg := nodeconfig.New()
	var file string
	var ready, mayStop bool
	var timeout, wait time.Duration
	cmd := &cobra.Command{
		Use:   "health",
		Short: "Check the health of the local node",
		Long: `Query the local node's admin HTTP server. Exits with 0 if the check passes and 1 if it fails.

By default, this is a liveness check. Use --ready for a readiness check, and --may-stop before each
step of a rolling restart. Do not restart a node just because it is not ready, since it may be
waiting for its peers.`,
		Example: `  lockstepd health
  lockstepd health --ready
  lockstepd health --may-stop --wait 10m && systemctl restart lockstepd
  lockstepd health --config n1/node.yaml`,
		Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			hasConfigFlag := cmd.Flags().Changed("config")
			if !hasConfigFlag && cmd.Flags().Changed("admin-listen") {
				file = "" // the default file may describe a different node
			}
			if file != "" {
				if err := nodeCfg.ReadFile(file); err != nil && (hasConfigFlag || !errors.Is(err, fs.ErrNotExist)) {
					return err
				}
			}
			if timeout <= 0 {
				return usageErrorf("health: --timeout %v must be positive", timeout)
			}
			path := "/healthz"
			switch {
			case ready && mayStop:
				return usageErrorf("health: --ready and --may-stop cannot be used together")
			case ready:
				path = "/readyz"
			case mayStop:
				path = "/may-stop"
			}
			body, err := pollAdminEndpoint(cmd.Context(), nodeCfg.Admin, path, timeout, wait)
			if err != nil {
				return err
			}
			_, err = fmt.Fprintln(stdout, body)
			return err
		},
	}
	cmd.Flags().StringVar(&file, "config", defaultFile,
		"node configuration file; the default file is ignored if it is missing or --admin-listen is set")
	cmd.Flags().BoolVar(&ready, "ready", false, "check whether the node can serve clients")
	cmd.Flags().BoolVar(&mayStop, "may-stop", false, "check whether the cluster would keep its quorum without the node")
	cmd.Flags().DurationVar(&wait, "wait", 0, "maximum time to wait for the check to pass")
	cmd.Flags().DurationVar(&timeout, "timeout", 3*time.Second, "timeout for each attempt")
	cmd.Flags().AddFlag(nodeCfg.Flags.Lookup("admin-listen"))
	cmd.Flag("admin-listen").Usage = "`address` of the node's admin HTTP server"
	return cmd
}

// pollAdminEndpoint retries queryAdminEndpoint until it succeeds or wait has elapsed. timeout
// applies to each attempt.
func pollAdminEndpoint(ctx context.Context, admin nodeconfig.Admin, path string, timeout, wait time.Duration) (string, error) {
	for deadline := time.Now().Add(wait); ; {
		attempt, cancel := context.WithTimeout(ctx, timeout)
		body, err := queryAdminEndpoint(attempt, admin, path)
		cancel()
		if err == nil || admin.ListenAddress == "" || time.Until(deadline) <= 0 {
			return body, err
		}
		select {
		case <-time.After(min(time.Second, time.Until(deadline))):
		case <-ctx.Done():
			return "", err
		}
	}
}

// queryAdminEndpoint returns the response of the node's admin HTTP server, or an error if the response is not 200.
func queryAdminEndpoint(ctx context.Context, admin nodeconfig.Admin, path string) (string, error) {
	listen := admin.ListenAddress
	if listen == "" {
		return "", exitErrorf(exitcode.InvalidConfig,
			"health: admin.listen is empty: set it to an address such as 127.0.0.1:7421 and restart the node")
	}
	scheme := "http://"
	if admin.UsesTLS() {
		scheme = "https://"
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, scheme+toLocalAddress(listen)+path, nil)
	if err != nil {
		return "", exitErrorf(exitcode.InvalidConfig, "health: admin.listen: %w", err)
	}
	// Ignore http_proxy, since the server is local.
	response, err := (&http.Client{Transport: &http.Transport{
		DisableKeepAlives: true,
		// Skipping verification is safe because the server is local and no secrets are exchanged.
		TLSClientConfig: &tls.Config{InsecureSkipVerify: true},
	}}).Do(request)
	switch {
	case errors.Is(err, syscall.ECONNREFUSED):
		return "", exitErrorf(exitcode.Failure, "health: no node is running here: nothing is listening on %s (admin.listen)", listen)
	case errors.Is(err, context.DeadlineExceeded):
		return "", exitErrorf(exitcode.Failure, "health: the node did not respond in time on %s (admin.listen)", listen)
	case err != nil:
		return "", exitErrorf(exitcode.Failure, "health: %w", err)
	}
	defer response.Body.Close()
	body, err := io.ReadAll(io.LimitReader(response.Body, maxHealthResponseBytes))
	if err != nil {
		return "", exitErrorf(exitcode.Failure, "health: %w", err)
	}
	text := strings.TrimPrefix(strings.TrimSpace(string(body)), "nodes: ")
	if response.StatusCode == http.StatusBadRequest && !admin.UsesTLS() { // net/http's response to plain HTTP on a TLS port
		return "", exitErrorf(exitcode.Failure, "health: the node's admin server requires HTTPS: pass the node's configuration with --config")
	}
	if response.StatusCode == http.StatusConflict {
		return "", exitErrorf(exitcode.Failure, "health: %w", nodes.ErrTooFewVoters)
	}
	if response.StatusCode == http.StatusLocked {
		return "", exitErrorf(exitcode.Failure, "health: %w", neededForQuorumError(text))
	}
	if response.StatusCode != http.StatusOK {
		return "", exitErrorf(exitcode.Failure, "health: %s", text)
	}
	return text, nil
}

// neededForQuorumError is a nodes.ErrNeededForQuorum with the node's own message.
type neededForQuorumError string

func (e neededForQuorumError) Error() string { return string(e) }
func (neededForQuorumError) Unwrap() error   { return nodes.ErrNeededForQuorum }

// toLocalAddress replaces a wildcard host in a listen address with localhost.
func toLocalAddress(listen string) string {
	host, port, err := net.SplitHostPort(listen)
	if err == nil && nodeconfig.IsWildcardHost(host) {
		return net.JoinHostPort("localhost", port)
	}
	return listen
}
