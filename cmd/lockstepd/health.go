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

// maxHealth bounds how much of the node's response is read: one line.
const maxHealth = 4 << 10

// healthCommand returns `lockstepd health`. It reads the file standard if that exists and no flag replaces it.
func healthCommand(stdout io.Writer, standard string) *cobra.Command {
	loaded := nodeconfig.New()
	var file string
	var ready, mayStop bool
	var timeout, wait time.Duration
	cmd := &cobra.Command{
		Use:   "health",
		Short: "Check the health of the node on this machine",
		Long: `Asks the admin HTTP server of the node on this machine. The exit code is 0 if the node is up, or, with
--ready, if it can serve clients. Otherwise it is 1, and the message has the reason.

With --may-stop, it is 0 only if the node has no vote, or if a majority of the voters is up to date
without it. Ask that before each step of a rolling restart, on one node at a time.

The address of the server is admin.listen in the node's configuration file, or --admin-listen. Without
either, it is the default address.

Containers need no other program for their health checks. Restart a node that is down. Send
clients to other nodes while it is not ready, but do not restart it: it may be waiting for them.`,
		Example: `  lockstepd health
  lockstepd health --ready
  lockstepd health --may-stop --wait 10m && systemctl restart lockstepd
  lockstepd health --config n1/node.yaml`,
		Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			given := cmd.Flags().Changed("config")
			if !given && cmd.Flags().Changed("admin-listen") {
				file = "" // the address may be of another node than the one that the standard file describes
			}
			if file != "" {
				if err := loaded.ReadFile(file); err != nil && (given || !errors.Is(err, fs.ErrNotExist)) {
					return err
				}
			}
			if timeout <= 0 {
				return usagef("health: --timeout %v is not positive", timeout)
			}
			path := "/healthz"
			switch {
			case ready && mayStop:
				return usagef("health: give either --ready or --may-stop")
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
		"configuration file of the node; the default is read only if it exists, and if --admin-listen is not given")
	cmd.Flags().BoolVar(&ready, "ready", false, "ask whether the node can serve clients")
	cmd.Flags().BoolVar(&mayStop, "may-stop", false, "ask whether the cluster would keep its quorum without the node")
	cmd.Flags().DurationVar(&wait, "wait", 0, "ask again until the answer is yes, for at most this long")
	cmd.Flags().DurationVar(&timeout, "timeout", 3*time.Second, "how long to wait for the answer")
	cmd.Flags().AddFlag(loaded.Flags.Lookup("admin-listen"))
	return cmd
}

// awaitAdmin repeats askAdmin until it succeeds, or wait has passed. Each attempt takes at most timeout.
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
		return "", coded(exitcode.Config, "health: admin.listen is empty: set it to an address such as 127.0.0.1:7421, and start the node again")
	}
	scheme := "http://"
	if admin.TLS() {
		scheme = "https://"
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, scheme+local(listen)+path, nil)
	if err != nil {
		return "", coded(exitcode.Config, "health: admin.listen: %w", err)
	}
	// No proxy: http_proxy in the environment is not meant for this machine.
	response, err := (&http.Client{Transport: &http.Transport{
		DisableKeepAlives: true,
		// The request and the response hold no secret, and the address is one of this machine.
		TLSClientConfig: &tls.Config{InsecureSkipVerify: true},
	}}).Do(request)
	switch {
	case errors.Is(err, syscall.ECONNREFUSED):
		return "", coded(exitcode.Failure, "health: no node is running here: nothing is listening on admin.listen, %s", listen)
	case errors.Is(err, context.DeadlineExceeded):
		return "", coded(exitcode.Failure, "health: the node did not answer in time on admin.listen, %s", listen)
	case err != nil:
		return "", coded(exitcode.Failure, "health: %w", err)
	}
	defer response.Body.Close()
	body, err := io.ReadAll(io.LimitReader(response.Body, maxHealth))
	if err != nil {
		return "", coded(exitcode.Failure, "health: %w", err)
	}
	text := strings.TrimPrefix(strings.TrimSpace(string(body)), "nodes: ")
	if response.StatusCode == http.StatusBadRequest && !admin.TLS() { // no node rejects the request itself
		return "", coded(exitcode.Failure, "health: the node's admin server requires HTTPS: pass the node's configuration with --config")
	}
	if response.StatusCode == http.StatusConflict {
		return "", coded(exitcode.Failure, "health: %w", nodes.ErrFewVoters)
	}
	if response.StatusCode != http.StatusOK {
		return "", coded(exitcode.Failure, "health: %s", text)
	}
	return text, nil
}

// local returns the address at which this machine reaches a server that listens on all its addresses.
func local(listen string) string {
	host, port, err := net.SplitHostPort(listen)
	if err == nil && nodeconfig.Anywhere(host) {
		return net.JoinHostPort("localhost", port)
	}
	return listen
}
