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

func certsAuthority(stdout io.Writer) *cobra.Command {
	var dir string
	cmd := &cobra.Command{
		Use:   "authority",
		Short: "Show or replace the certificate authority of a cluster",
		Long: `Without a subcommand, shows the authorities that the cluster trusts, and what to do next while one is
being replaced.

Nodes and clients keep working while the authority is replaced, in three steps. After each step,
run "lockstepd certs renew" and copy the folders to their machines:

  1. lockstepd certs authority add     creates the next authority, which everybody must trust first
  2. lockstepd certs authority use     lets it issue all certificates from now on
  3. lockstepd certs authority drop    stops trusting the former authority

It is safe to repeat each step. docs/run.md says how to check that a step is complete.`,
		Example: "  lockstepd certs authority --dir pki",
		Args:    cmdline.NoSubcommand,
		RunE:    func(*cobra.Command, []string) error { return showAuthorities(stdout, dir, "") },
	}
	cmd.PersistentFlags().StringVar(&dir, "dir", "pki", "directory of the certificate authority")
	cmd.AddCommand(authorityAdd(stdout, &dir), authorityUse(stdout, &dir), authorityDrop(stdout, &dir))
	return cmd
}

func authorityAdd(stdout io.Writer, dir *string) *cobra.Command {
	var valid time.Duration
	cmd := &cobra.Command{
		Use:   "add",
		Short: "Create the next authority, which issues no certificates yet",
		Long: `Creates the next authority of the same cluster. From now on, all folders that "lockstepd certs"
writes contain both authorities. The command does nothing if there are already two.`,
		Example: "  lockstepd certs authority add --dir pki",
		Args:    noArgs,
		RunE: func(*cobra.Command, []string) error {
			added, err := pki.Add(*dir, certs.Validity{Now: time.Now(), For: valid})
			if err != nil {
				return certError(err)
			}
			said := "Created the next authority.\n"
			if !added {
				said = "There are already two authorities, so nothing has changed.\n"
			}
			return showAuthorities(stdout, *dir, said)
		},
	}
	cmd.Flags().DurationVar(&valid, "valid", pki.AuthorityValidity, "validity of the authority")
	return cmd
}

func authorityUse(stdout io.Writer, dir *string) *cobra.Command {
	return &cobra.Command{
		Use:   "use [ID]",
		Short: "Issue all certificates from the newest authority, or the one with the given ID",
		Long: `Lets the newest authority issue all certificates from now on. All nodes and clients must trust it by
then. With the ID of the former authority, the command goes one step back.`,
		Example: "  lockstepd certs authority use --dir pki",
		Args:    rangeArgs(0, 1, "ID"),
		RunE: func(_ *cobra.Command, args []string) error {
			if err := pki.Use(*dir, strings.Join(args, "")); err != nil {
				return certError(err)
			}
			return showAuthorities(stdout, *dir, "")
		},
	}
}

func authorityDrop(stdout io.Writer, dir *string) *cobra.Command {
	return &cobra.Command{
		Use:   "drop [ID]",
		Short: "Stop trusting the former authority, or the one with the given ID",
		Long: `Removes the former authority and its key. All nodes and clients must have certificates of the other
one by then. With the ID of the next authority, the command removes that one instead.`,
		Example: "  lockstepd certs authority drop --dir pki",
		Args:    rangeArgs(0, 1, "ID"),
		RunE: func(_ *cobra.Command, args []string) error {
			dropped, err := pki.Drop(*dir, strings.Join(args, ""))
			if err != nil {
				return certError(err)
			}
			said := "There is no such authority, so nothing has changed.\n"
			if len(dropped) > 0 {
				said = fmt.Sprintf("Removed the authority %s.\n", strings.Join(dropped, " and "))
			}
			return showAuthorities(stdout, *dir, said)
		},
	}
}

// showAuthorities prints what a step has done, the authorities, and what to do next.
func showAuthorities(stdout io.Writer, dir, said string) error {
	fmt.Fprint(stdout, said) // if that fails, so does the rest
	all, err := pki.List(dir)
	if err != nil {
		return certError(err)
	}
	w := tabwriter.NewWriter(stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintf(w, "AUTHORITY\tNAME\tVALID UNTIL\tSTATE\n")
	states := map[pki.State]bool{}
	for _, a := range all {
		states[a.State] = true
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", a.ID, a.Name, a.NotAfter.UTC().Format(time.DateOnly), a.State)
	}
	if err := w.Flush(); err != nil {
		return err
	}
	next := ""
	switch {
	case states[pki.Next]:
		next = "Next: run \"lockstepd certs renew\" and copy the folders to all machines. When all nodes and clients trust both\n" +
			"authorities, run \"lockstepd certs authority use\".\n"
	case states[pki.Former]:
		next = "Next: run \"lockstepd certs renew\" and copy the folders to all machines. When \"lockstep status\" shows no certificate of\n" +
			"the former authority, run \"lockstepd certs authority drop\".\n"
	}
	_, err = io.WriteString(stdout, next)
	return err
}
