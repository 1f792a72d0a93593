//go:build unix

package main

import (
	"errors"
	"fmt"
	"io"
	"math"
	"time"

	"github.com/spf13/cobra"

	"lockstep/transport/certs"
	"lockstep/transport/certs/pki"
)

func certsRenewCommand(stdout io.Writer) *cobra.Command {
	var ca string
	var hosts []string
	var validity time.Duration
	cmd := &cobra.Command{
		Use:   "renew DIR...",
		Short: "Renew node and client certificates",
		Long: `Reissue the certificates in each directory with the same names, and update ca.pem. The old keys are
not required.

Afterward, copy the files to their machines. Nodes and clients reload them without a restart.`,
		Example: `  lockstepd certs renew n1 n2 n3 operator --ca-dir pki
  lockstepd certs renew n1 n2 n3 --ca-dir pki --host locks.example.com`,
		Args: requireArgCount(1, math.MaxInt, "DIR"),
		RunE: func(_ *cobra.Command, args []string) error {
			if err := checkHostFlags(hosts); err != nil {
				return usageErrorf("certs renew: %w", err)
			}
			a, err := pki.ReadCA(ca)
			if err != nil {
				return withCertExitCode(err)
			}
			var errs []error
			for _, dir := range args {
				renewed, err := pki.RenewCerts(a, dir, certs.Validity{IssuedAt: time.Now(), Lifetime: validity}, hosts...)
				errs = append(errs, err)
				for _, r := range renewed {
					fmt.Fprintf(stdout, "%s: renewed the certificate for %s (CA %s, valid until %s).\n",
						dir, r.Principal, r.IssuerID, r.NotAfter.UTC().Format(time.DateOnly))
				}
			}
			if err := errors.Join(errs...); err != nil {
				return withCertExitCode(err)
			}
			return nil
		},
	}
	cmd.Flags().StringVar(&ca, "ca-dir", "pki", "CA directory")
	cmd.Flags().DurationVar(&validity, "valid", pki.DefaultLeafValidity, "certificate validity period")
	cmd.Flags().StringSliceVar(&hosts, "host", nil, "comma-separated host names and addresses to add to node certificates")
	return cmd
}
