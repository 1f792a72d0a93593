package lockcmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"lockstep/client"
	"lockstep/cmd/internal/cmdline"
	"lockstep/cmd/internal/render"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/cmd/lockstep/internal/jobsocket"
)

func convertCommand(out cli.Output) *cobra.Command {
	var wait time.Duration
	var try bool
	cmd := &cobra.Command{
		Use:   "convert MODE [PATH] [--wait D|--try]",
		Short: "Change the mode of a held lock",
		Long: `Change a lock's mode to IS, IX, S, SIX or X without releasing it. Run this from a command
started by "lockstep lock". PATH is required if the command holds multiple locks.

Converting a lock changes its fencing token. Pass the output to eval to update the environment.`,
		Annotations: cmdline.FooterAnnotation(`Exit Codes:
  75   the conversion is blocked, or another shared holder is already upgrading`),
		Example: `  lockstep lock /report --shared -- sh -c './check && ` +
			`new=$(lockstep convert X) && eval "$new" && ./update "$LOCKSTEP_TOKEN"'`,
		Args:              cli.MinArgs(1, "MODE", "PATH"),
		ValidArgsFunction: cli.CompleteFirstArgOnly(cli.CompleteChoices("IS", "IX", "S", "SIX", "X")),
	}
	format := render.AddOutputFlag(cmd)
	cmd.Flags().DurationVar(&wait, "wait", 0, "maximum time to wait for other holders (default: --timeout if set, otherwise no limit)")
	cmd.Flags().BoolVar(&try, "try", false, "fail immediately if other holders block the conversion")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		waitSet := cmd.Flags().Changed("wait")
		if timeout, ok := maxWaitFromTimeoutFlag(cmd.Flags()); ok {
			wait, waitSet = timeout, true
		}
		switch _, err := client.ParseMode(args[0]); {
		case err != nil:
			return cli.Usagef("lockstep convert: invalid mode %s: must be IS, IX, S, SIX or X", args[0])
		case try && waitSet:
			return cli.Usagef("lockstep convert: --try and --wait cannot be used together")
		case wait < 0:
			return cli.Usagef("lockstep convert: invalid --wait %v: must not be negative", wait)
		}
		req := jobsocket.Request{Operation: jobsocket.OpConvert, Mode: args[0]}
		if len(args) > 1 {
			req.Path = args[1]
		} else if named := lockPathsFromEnv(); len(named) == 1 { // be explicit, since a --reentrant parent may hold other locks
			req.Path = named[0]
		} else if len(named) > 1 {
			return cli.Usagef("lockstep convert: this command holds several locks; specify a PATH, such as %s", named[0])
		}
		if waitNanos := int64(wait); try || waitSet {
			req.MaxWaitNanos = &waitNanos
		}
		defer showProgress(out, firstProgressDelay, "waiting for other holders before converting the lock to "+args[0])()
		err := callJobSocketAndPrint(cmd.Context(), out, req, *format)
		if errors.Is(err, client.ReasonRunActive) {
			return cli.Usagef("lockstep convert: the lock for a --once or --once-per job must stay exclusive; use a second lock instead")
		}
		if errors.Is(err, client.ErrHeld) && errors.Is(err, client.Reason("")) { // the conversion is only blocked by other holders
			out.Notef("cannot convert the lock to %s: blocked by other holders (see `lockstep locks`)", args[0])
			return cli.ExitError(cli.ExitNotAcquired)
		}
		return err
	}
	return cmd
}

func validateCommand(out cli.Output) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "validate",
		Short: "Check that a lock is still held",
		Long: `Confirm with the cluster that the current locks are still held, and print their fencing tokens
as shell assignments. Run this from a command started by "lockstep lock".`,
		Annotations: cmdline.FooterAnnotation(`Exit Codes:
  76   at least one lock was lost`),
		Example: `  lockstep lock /deploy -- sh -c './prepare && lockstep validate && ./switch-over'`,
		Args:    cli.ExactArgs(),
	}
	format := render.AddOutputFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return callJobSocketAndPrint(cmd.Context(), out, jobsocket.Request{Operation: jobsocket.OpValidate, Paths: lockPathsFromEnv()}, *format)
	}
	return cmd
}

func callJobSocketAndPrint(ctx context.Context, out cli.Output, req jobsocket.Request, format render.Format) error {
	response, err := jobsocket.Call(ctx, req)
	if err != nil {
		return err
	}
	if format != render.FormatTable {
		return render.EncodeDocument(out.Stdout, format, response)
	}
	words := make([]string, 0, 1+len(response.AdditionalLocks))
	named := lockPathsFromEnv()
	for i, held := range append([]jobsocket.HeldLock{response.HeldLock}, response.AdditionalLocks...) {
		if len(named) > 0 { // print only this command's locks, numbered as in its environment
			i = slices.Index(named, held.Path)
			if i < 0 {
				continue
			}
		}
		suffix := jobsocket.EnvVarSuffix(i)
		words = append(words,
			fmt.Sprintf("LOCKSTEP_TOKEN%s=%v LOCKSTEP_FLOOR%s=%v LOCKSTEP_MODE%s=%s",
				suffix, held.Token, suffix, held.TokenFloor, suffix, held.Mode))
	}
	_, err = fmt.Fprintln(out.Stdout, strings.Join(words, " "))
	return err
}
