//go:build unix

package main

import (
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"lockstep/cmd/internal/cmdline"
	"lockstep/transport/certs"
	"lockstep/transport/certs/pki"
)

func certsCACommand(stdout io.Writer) *cobra.Command {
	var dir string
	cmd := &cobra.Command{
		Use:   "ca",
		Short: "Show or rotate the cluster CA",
		Long: `List the trusted CAs and, during a rotation, show the next step.

To rotate the CA without downtime, run these commands in order. After each one, run "lockstepd certs
renew" and distribute the files to all nodes and clients.

  1. lockstepd certs ca add    create a new CA and add it to the trust bundle
  2. lockstepd certs ca use    start issuing certificates from the new CA
  3. lockstepd certs ca drop   stop trusting the old CA

Each step is safe to repeat. See docs/operate/tls.md to verify each step or replace a lost CA key.`,
		Example: "  lockstepd certs ca --dir pki",
		Args:    cmdline.RejectUnknownSubcommand,
		RunE:    func(*cobra.Command, []string) error { return printCAs(stdout, dir, "") },
	}
	cmd.PersistentFlags().StringVar(&dir, "dir", "pki", "CA directory")
	cmd.AddCommand(caAddCommand(stdout, &dir), caUseCommand(stdout, &dir), caDropCommand(stdout, &dir))
	return cmd
}

func caAddCommand(stdout io.Writer, dir *string) *cobra.Command {
	var validity time.Duration
	cmd := &cobra.Command{
		Use:   "add",
		Short: "Create a new CA and add it to the trust bundle",
		Long: `Create a new CA and add it to ca.pem. It does not issue certificates until you run "certs ca use".
The old CA key is not required. If a new CA already exists, this command does nothing.`,
		Example: "  lockstepd certs ca add --dir pki",
		Args:    noArgs,
		RunE: func(*cobra.Command, []string) error {
			added, err := pki.AddCA(*dir, certs.Validity{IssuedAt: time.Now(), Lifetime: validity})
			if err != nil {
				return withCertExitCode(err)
			}
			message := "Created a new CA.\n"
			if !added {
				message = "There are already two CAs, so nothing has changed.\n"
			}
			return printCAs(stdout, *dir, message)
		},
	}
	cmd.Flags().DurationVar(&validity, "valid", pki.DefaultCAValidity, "CA validity period")
	return cmd
}

func caUseCommand(stdout io.Writer, dir *string) *cobra.Command {
	return &cobra.Command{
		Use:   "use [ID]",
		Short: "Start issuing certificates from the new CA",
		Long: `Start issuing certificates from the newest CA. All nodes and clients must already trust it. To roll
back, pass the old CA's ID.`,
		Example: "  lockstepd certs ca use --dir pki",
		Args:    requireArgCount(0, 1, "ID"),
		RunE: func(_ *cobra.Command, args []string) error {
			if err := pki.UseCA(*dir, strings.Join(args, "")); err != nil {
				return withCertExitCode(err)
			}
			return printCAs(stdout, *dir, "")
		},
	}
}

func caDropCommand(stdout io.Writer, dir *string) *cobra.Command {
	return &cobra.Command{
		Use:   "drop [ID]",
		Short: "Stop trusting the old CA",
		Long: `Remove the old CA and its key. All nodes and clients must already have certificates from the new CA.
To cancel a rotation, pass the new CA's ID.`,
		Example: "  lockstepd certs ca drop --dir pki",
		Args:    requireArgCount(0, 1, "ID"),
		RunE: func(_ *cobra.Command, args []string) error {
			dropped, err := pki.DropCA(*dir, strings.Join(args, ""))
			if err != nil {
				return withCertExitCode(err)
			}
			message := "There is no such CA, so nothing has changed.\n"
			if len(dropped) > 0 {
				message = fmt.Sprintf("Removed the CA %s.\n", strings.Join(dropped, " and "))
			}
			return printCAs(stdout, *dir, message)
		},
	}
}

func printCAs(stdout io.Writer, dir, message string) error {
	fmt.Fprint(stdout, message) // a write error will surface below
	all, err := pki.ListCAs(dir)
	if err != nil {
		return withCertExitCode(err)
	}
	w := tabwriter.NewWriter(stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintf(w, "CA\tNAME\tVALID UNTIL\tSTATE\n")
	states := map[pki.CAState]bool{}
	for _, a := range all {
		states[a.State] = true
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", a.ID, a.Name, a.NotAfter.UTC().Format(time.DateOnly), a.State)
	}
	if err := w.Flush(); err != nil {
		return err
	}
	next := ""
	switch {
	case all[len(all)-1].State == pki.CAStateKeyMissing:
		next = "Next: restore the missing key, or run \"lockstepd certs ca add\" to replace the CA.\n"
	case !states[pki.CAStateIssuing]:
		next = "Next: copy ca.pem from this directory to every node and client. When all of them trust the new CA, run\n" +
			"\"lockstepd certs ca use\". No certificates can be issued until then.\n"
	case states[pki.CAStateNext]:
		next = "Next: run \"lockstepd certs renew\" and copy the files to all machines. When all nodes and clients trust both\n" +
			"CAs, run \"lockstepd certs ca use\".\n"
	case states[pki.CAStateFormer]:
		next = "Next: run \"lockstepd certs renew\" and copy the files to all machines. When \"lockstep status\" shows no " +
			"certificates from\n" +
			"the old CA, run \"lockstepd certs ca drop\".\n"
	}
	_, err = io.WriteString(stdout, next)
	return err
}
