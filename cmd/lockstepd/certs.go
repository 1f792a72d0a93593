//go:build unix

package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"lockstep/cmd/internal/cmdline"
	"lockstep/cmd/internal/validate"
	"lockstep/cmd/lockstepd/internal/exitcode"
	"lockstep/internal/clientconfig"
	"lockstep/internal/prose"
	"lockstep/transport/certs"
	"lockstep/transport/certs/pki"
)

func certsCommand(stdout io.Writer) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "certs",
		Short: "Manage the cluster's TLS certificates",
		Long: `Create a certificate authority (CA) and issue node and client certificates for mutual TLS.

Never copy ca-key.pem to a node. Anyone with this key can impersonate any node or client.

Clusters in a federation share one CA, so run "certs init" only once (see docs/operate/sharding.md).`,
		Example: `  lockstepd certs init --dir pki --cluster orders
  lockstepd certs node n1 --ca-dir pki --dir n1 --host 10.0.0.1
  lockstepd certs client operator --ca-dir pki --dir operator
  lockstepd certs renew n1 operator --ca-dir pki`,
		Args: cmdline.RejectUnknownSubcommand,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(certsInitCommand(stdout), certsNodeCommand(stdout), certsClientCommand(stdout),
		certsRenewCommand(stdout), certsCACommand(stdout))
	return cmd
}

func certsInitCommand(stdout io.Writer) *cobra.Command {
	var dir, cluster string
	var validity time.Duration
	cmd := &cobra.Command{
		Use:     "init",
		Short:   "Create a CA for a new cluster",
		Example: "  lockstepd certs init --dir pki --cluster orders",
		Args:    noArgs,
		RunE: func(*cobra.Command, []string) error {
			if err := validate.ClusterName(cluster); err != nil {
				return usageErrorf("certs init: --cluster: %w", err)
			}
			if err := pki.InitCA(dir, cluster, certs.Validity{IssuedAt: time.Now(), Lifetime: validity}); err != nil {
				return withCertExitCode(err)
			}
			_, err := fmt.Fprintf(stdout, "Created the CA for cluster %s in %s. Keep %s secret.\n", cluster, dir, pki.CAKeyFile)
			return err
		},
	}
	cmd.Flags().StringVar(&dir, "dir", "pki", "output directory")
	cmd.Flags().StringVar(&cluster, "cluster", "lockstep", "cluster name")
	cmd.Flags().DurationVar(&validity, "valid", pki.DefaultCAValidity, "CA validity period")
	return cmd
}

func certsNodeCommand(stdout io.Writer) *cobra.Command {
	var ca, dir string
	var hosts []string
	var validity time.Duration
	cmd := &cobra.Command{
		Use:     "node ID",
		Short:   "Issue a node certificate",
		Example: "  lockstepd certs node n1 --ca-dir pki --dir n1 --host 10.0.0.1",
		Args:    requireArgCount(1, 1, "ID"),
		RunE: func(_ *cobra.Command, args []string) error {
			if err := validate.NodeID(args[0]); err != nil {
				return usageErrorf("certs node: %w", err)
			}
			if err := checkHostFlags(hosts); err != nil {
				return usageErrorf("certs node: %w", err)
			}
			a, err := pki.ReadCA(ca)
			if err != nil {
				return withCertExitCode(err)
			}
			if err := pki.IssueNode(a, dir, args[0], hosts, certs.Validity{IssuedAt: time.Now(), Lifetime: validity}); err != nil {
				return withCertExitCode(err)
			}
			_, err = fmt.Fprintf(stdout, "Issued a certificate for node %s (saved in directory %s).\n", args[0], dir)
			return err
		},
	}
	addLeafCertFlags(cmd, &ca, &dir, &validity)
	cmd.Flags().StringSliceVar(&hosts, "host", nil, "comma-separated host names and addresses of the node")
	return cmd
}

// checkHostFlags verifies that every --host value is a DNS name or an IP address.
func checkHostFlags(hosts []string) error {
	for _, host := range hosts {
		if net.ParseIP(host) == nil && certs.CheckDNSName(strings.ToLower(strings.TrimPrefix(host, "*."))) != nil {
			return fmt.Errorf("--host %q: must be a DNS name or an IP address, without a port", host)
		}
	}
	return nil
}

func certsClientCommand(stdout io.Writer) *cobra.Command {
	var ca, dir, clusterFlag string
	var endpoints []string
	var validity time.Duration
	cmd := &cobra.Command{
		Use:   "client PRINCIPAL",
		Short: "Issue a client certificate",
		Long: `Issue a client certificate. If you specify --endpoints, the command also writes client.yaml.
You can then set up a client machine by copying the output directory to /etc/lockstep.`,
		Example: "  lockstepd certs client operator --ca-dir pki --dir operator --endpoints 10.0.0.1:7411,10.0.0.2:7411",
		Args:    requireArgCount(1, 1, "PRINCIPAL"),
		RunE: func(_ *cobra.Command, args []string) error {
			for _, address := range endpoints {
				if err := validate.Address(address); err != nil {
					return usageErrorf("certs client: --endpoints: %w", err)
				}
			}
			a, err := pki.ReadCA(ca)
			if err != nil {
				return withCertExitCode(err)
			}
			cluster, err := a.ClusterName()
			if err != nil {
				return withCertExitCode(err)
			}
			cluster = cmp.Or(clusterFlag, cluster)
			if err := validate.ClusterName(cluster); err != nil && clusterFlag != "" {
				return usageErrorf("certs client: --cluster: %w", err)
			}
			if err := pki.IssueClient(a, dir, args[0], certs.Validity{IssuedAt: time.Now(), Lifetime: validity}); err != nil {
				return withCertExitCode(err)
			}
			next := fmt.Sprintf("On the client's machine, run: lockstep config add %s --endpoints HOST:PORT --ca %s --cert %s --key %s",
				prose.SafeShellArg(cluster, "NAME"), pki.CAFile, pki.ClientCertFile, pki.ClientKeyFile)
			if len(endpoints) > 0 {
				if err := writeClientConfig(dir, cluster, endpoints); err != nil {
					return withCertExitCode(err)
				}
				next = "Copy this directory to /etc/lockstep on the client machine. Users who run lockstep need read access to " +
					pki.ClientKeyFile + "."
			}
			_, err = fmt.Fprintf(stdout, "Issued a certificate for client %s (saved in directory %s).\n%s\n", args[0], dir, next)
			return err
		},
	}
	addLeafCertFlags(cmd, &ca, &dir, &validity)
	cmd.Flags().StringSliceVar(&endpoints, "endpoints", nil, "comma-separated node addresses to write to client.yaml")
	cmd.Flags().StringVar(&clusterFlag, "cluster", "", "cluster name to write to client.yaml (default: the CA's cluster name)")
	return cmd
}

// writeClientConfig writes a client configuration file next to the client certificate.
func writeClientConfig(dir, cluster string, endpoints []string) error {
	edit, err := clientconfig.OpenForEdit(filepath.Join(dir, pki.ClientConfigFile))
	if err != nil {
		return err
	}
	err = edit.PutCluster(&clientconfig.Cluster{
		Name: cluster, Endpoints: endpoints,
		CA: filepath.Join(dir, pki.CAFile), Cert: filepath.Join(dir, pki.ClientCertFile), Key: filepath.Join(dir, pki.ClientKeyFile),
	}, false /* replace */)
	if err != nil {
		return err
	}
	return edit.Save()
}

func addLeafCertFlags(cmd *cobra.Command, ca, dir *string, validity *time.Duration) {
	cmd.Flags().StringVar(ca, "ca-dir", "pki", "CA directory")
	cmd.Flags().StringVar(dir, "dir", ".", "output directory")
	cmd.Flags().DurationVar(validity, "valid", pki.DefaultLeafValidity, "certificate validity period")
}

func withCertExitCode(err error) error {
	if errors.Is(err, certs.ErrInvalidName) {
		return &exitCodeError{exitcode.Usage, err}
	}
	return &exitCodeError{exitcode.InvalidConfig, err}
}
