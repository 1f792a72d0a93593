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

// maxHealth limits the size of a health response, which is a single line.
const maxHealth = 4 << 10

// healthCommand returns `lockstepd health`. standard is the default configuration file, which may be missing.
func healthCommand(stdout io.Writer, standard string) *cobra.Command {
	loaded := nodeconfig.New()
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
			given := cmd.Flags().Changed("config")
			if !given && cmd.Flags().Changed("admin-listen") {
				file = "" // the default file may describe a different node
			}
			if file != "" {
				if err := loaded.ReadFile(file); err != nil && (given || !errors.Is(err, fs.ErrNotExist)) {
					return err
				}
			}
			if timeout <= 0 {
				return usagef("health: --timeout %v must be positive", timeout)
			}
			path := "/healthz"
			switch {
			case ready && mayStop:
				return usagef("health: --ready and --may-stop cannot be used together")
			case ready:
				path = "/readyz"
			case mayStop:
				path = "/may-stop"
			}
			answer, err := awaitAdmin(cmd.Context(), loaded.Admin, path, timeout, wait)
			if err != nil {
				return err
			}
			_, err = fmt.Fprintln(stdout, answer)
			return err
		},
	}
	cmd.Flags().StringVar(&file, "config", standard,
		"node configuration file; the default file is ignored if it is missing or --admin-listen is set")
	cmd.Flags().BoolVar(&ready, "ready", false, "check whether the node can serve clients")
	cmd.Flags().BoolVar(&mayStop, "may-stop", false, "check whether the cluster would keep its quorum without the node")
	cmd.Flags().DurationVar(&wait, "wait", 0, "maximum time to wait for the check to pass")
	cmd.Flags().DurationVar(&timeout, "timeout", 3*time.Second, "timeout for each attempt")
	cmd.Flags().AddFlag(loaded.Flags.Lookup("admin-listen"))
	cmd.Flag("admin-listen").Usage = "`address` of the node's admin HTTP server"
	return cmd
}

// awaitAdmin retries askAdmin until it succeeds or wait has elapsed. timeout applies to each attempt.
func awaitAdmin(ctx context.Context, admin nodeconfig.Admin, path string, timeout, wait time.Duration) (string, error) {
	for deadline := time.Now().Add(wait); ; {
		attempt, cancel := context.WithTimeout(ctx, timeout)
		answer, err := askAdmin(attempt, admin, path)
		cancel()
		if err == nil || admin.Listen == "" || time.Until(deadline) <= 0 {
			return answer, err
		}
		select {
		case <-time.After(min(time.Second, time.Until(deadline))):
		case <-ctx.Done():
			return "", err
		}
	}
}

// askAdmin returns the response of the node's admin HTTP server, or an error if the response is not 200.
func askAdmin(ctx context.Context, admin nodeconfig.Admin, path string) (string, error) {
	listen := admin.Listen
	if listen == "" {
		return "", coded(exitcode.Config, "health: admin.listen is empty: set it to an address such as 127.0.0.1:7421 and restart the node")
	}
	scheme := "http://"
	if admin.TLS() {
		scheme = "https://"
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, scheme+local(listen)+path, nil)
	if err != nil {
		return "", coded(exitcode.Config, "health: admin.listen: %w", err)
	}
	// Ignore http_proxy, since the server is local.
	response, err := (&http.Client{Transport: &http.Transport{
		DisableKeepAlives: true,
		// Skipping verification is safe because the server is local and no secrets are exchanged.
		TLSClientConfig: &tls.Config{InsecureSkipVerify: true},
	}}).Do(request)
	switch {
	case errors.Is(err, syscall.ECONNREFUSED):
		return "", coded(exitcode.Failure, "health: no node is running here: nothing is listening on %s (admin.listen)", listen)
	case errors.Is(err, context.DeadlineExceeded):
		return "", coded(exitcode.Failure, "health: the node did not respond in time on %s (admin.listen)", listen)
	case err != nil:
		return "", coded(exitcode.Failure, "health: %w", err)
	}
	defer response.Body.Close()
	body, err := io.ReadAll(io.LimitReader(response.Body, maxHealth))
	if err != nil {
		return "", coded(exitcode.Failure, "health: %w", err)
	}
	text := strings.TrimPrefix(strings.TrimSpace(string(body)), "nodes: ")
	if response.StatusCode == http.StatusBadRequest && !admin.TLS() { // net/http's response to plain HTTP on a TLS port
		return "", coded(exitcode.Failure, "health: the node's admin server requires HTTPS: pass the node's configuration with --config")
	}
	if response.StatusCode == http.StatusConflict {
		return "", coded(exitcode.Failure, "health: %w", nodes.ErrTooFewVoters)
	}
	if response.StatusCode == http.StatusLocked {
		return "", coded(exitcode.Failure, "health: %w", nodeNeededError(text))
	}
	if response.StatusCode != http.StatusOK {
		return "", coded(exitcode.Failure, "health: %s", text)
	}
	return text, nil
}

// nodeNeededError is a nodes.ErrNeededForQuorum with the node's own message.
type nodeNeededError string

func (e nodeNeededError) Error() string { return string(e) }
func (nodeNeededError) Unwrap() error   { return nodes.ErrNeededForQuorum }

// local replaces a wildcard host in a listen address with localhost.
func local(listen string) string {
	host, port, err := net.SplitHostPort(listen)
	if err == nil && nodeconfig.Anywhere(host) {
		return net.JoinHostPort("localhost", port)
	}
	return listen
}
