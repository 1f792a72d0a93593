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

func certsRenew(stdout io.Writer) *cobra.Command {
	var ca string
	var hosts []string
	var valid time.Duration
	cmd := &cobra.Command{
		Use:   "renew DIR...",
		Short: "Renew the certificates in one or more folders",
		Long: `Replaces the certificates of nodes and clients in the given folders with new ones of the same names, and
ca.pem with the CA's copy. It does not need the old keys. It is safe to repeat the command.

Copy the files to their machines afterwards. Nodes and clients notice them without a restart.`,
		Example: `  lockstepd certs renew n1 n2 n3 operator --ca-dir pki
  lockstepd certs renew n1 n2 n3 --ca-dir pki --host locks.example.com`,
		Args: rangeArgs(1, math.MaxInt, "DIR"),
		RunE: func(_ *cobra.Command, args []string) error {
			if err := checkHosts(hosts); err != nil {
				return usagef("certs renew: %w", err)
			}
			a, err := pki.CA(ca)
			if err != nil {
				return certError(err)
			}
			var errs []error
			for _, dir := range args {
				renewed, err := pki.Renew(a, dir, certs.Validity{Now: time.Now(), For: valid}, hosts...)
				errs = append(errs, err)
				for _, r := range renewed {
					fmt.Fprintf(stdout, "%s: renewed the certificate of %s. CA %s issued it, and it is valid until %s.\n",
						dir, r.Principal, r.Issuer, r.NotAfter.UTC().Format(time.DateOnly))
				}
			}
			if err := errors.Join(errs...); err != nil {
				return certError(err)
			}
			return nil
		},
	}
	cmd.Flags().StringVar(&ca, "ca-dir", "pki", "directory of the certificate authority")
	cmd.Flags().DurationVar(&valid, "valid", pki.LeafValidity, "validity of the certificates")
	cmd.Flags().StringSliceVar(&hosts, "host", nil, "comma-separated host names and addresses to add to the certificates of nodes")
	return cmd
}
