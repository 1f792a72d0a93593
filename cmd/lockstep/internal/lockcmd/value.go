package lockcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"lockstep/api/lockpath"
	"lockstep/client"
	"lockstep/cmd/internal/cmdline"
	"lockstep/cmd/internal/render"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/cmd/lockstep/internal/subtree"
	"lockstep/internal/prose"
)

// newBlockedWriteError adds a hint to client.ErrHeld. It only suggests waiting for an ordinary holder of the same
// path. A request for a parent would also block the locks below it, and one for a member's or leader's lock would replace it.
func newBlockedWriteError(ctx context.Context, c *client.Cluster, path string, err error) error {
	arg := prose.SafeShellArg(path, "PATH")
	hint := "run `lockstep locks " + prose.SafeShellArg(lockpath.Namespace(path), "NAMESPACE") + "` to see the locks and lock delays"
	if holder := holderFromError(err); holder != nil && holder.Path == path {
		hint = fmt.Sprintf("to wait for the lock and then write: lockstep lock %s -- lockstep set %s VALUE", arg, arg)
		if lock, _, _ := c.GetLock(ctx, path); lock.Value != nil && lock.Value.GrantToken != 0 {
			hint = "the value belongs to the holder, such as a group member or an elected leader; store yours at a sibling path"
		}
	}
	return fmt.Errorf("%w: %w", &cli.Error{Message: "the value was not changed", ExitCode: cli.ExitNotAcquired, Hint: hint}, err)
}

// valueOutput is the output of `lockstep get` and `lockstep set`.
type valueOutput struct {
	Path     string           `json:"path"`
	Value    *client.Value    `json:"value"`
	ReadInfo *client.ReadInfo `json:"read_info,omitempty"`
}

func getCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	cmd := &cobra.Command{
		Use:        "get PATH",
		SuggestFor: []string{"read", "kv", "cat"},
		Short:      "Print the value stored with a lock",
		Long: `Print the value stored at PATH. The lock does not need to be held. Use -o json to include the
version. Pipes and files receive the exact bytes, with no newline added unless you use --follow.`,
		Annotations: cmdline.FooterAnnotation(`Exit Codes:
  1   the lock has no value`),
		Example: `  lockstep get /elections/scheduler
  lockstep get /config/limit -o json | jq -r .value.version
  lockstep get /config/limit --follow | while read -r limit; do ./apply "$limit"; done`,
		Args:              cli.ExactArgs("PATH"),
		ValidArgsFunction: cli.CompletePath(conn),
	}
	flags := cli.AddReadFlags(conn, cmd)
	follow := cmd.Flags().BoolP("follow", "f", false, "watch for changes and print each new value")
	get := conn.WrapRunE(func(ctx context.Context, c *client.Client, args []string) error {
		lock, read, err := c.GetLock(ctx, args[0], flags.Options()...)
		if err != nil {
			return err
		}
		response := valueOutput{Path: args[0], Value: lock.Value, ReadInfo: &read}
		switch {
		case *flags.Format != render.FormatTable:
			err = render.EncodeDocument(out.Stdout, *flags.Format, response)
		case response.Value != nil && cli.IsTerminal(out.Stdout):
			err = printValueLine(out.Stdout, response.Value.Data)
		case response.Value != nil:
			_, err = out.Stdout.Write(response.Value.Data)
		default:
			out.Notef("%s has no value; to set one: lockstep set %s VALUE", args[0], prose.SafeShellArg(args[0], "PATH"))
		}
		if err == nil && response.Value == nil {
			return cli.ExitError(cli.ExitFailure)
		}
		return err
	})
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if *follow {
			return followValue(cmd.Context(), conn, out, args[0], flags)
		}
		return get(cmd, args)
	}
	return cmd
}

// printValueLine writes the value, and a newline if it does not end with one.
func printValueLine(w io.Writer, data []byte) error {
	if cli.IsTerminal(w) { // pipes and files receive the raw value
		data = []byte(prose.EscapeMultiline(string(data)))
	}
	if len(data) > 0 && data[len(data)-1] != '\n' {
		data = append(data, '\n')
	}
	_, err := w.Write(data)
	return err
}

type setValueFlags struct {
	token, expectedVersion uint64
	clearOnRelease         bool
	format                 *render.Format
}

func setCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	var f setValueFlags
	var recursive recursiveFlags
	cmd := &cobra.Command{
		Use:        "set PATH VALUE",
		SuggestFor: []string{"put", "write"},
		Short:      "Set the value stored with a lock",
		Long: `Store a value of up to 4 KiB at PATH and print its version. Use "-" to read the value from
standard input, which must not be empty. Use an empty string to clear the value.

While a lock is held, only its exclusive holder can set the value. Inside "lockstep lock PATH",
the fencing token is passed automatically.`,
		Annotations: cmdline.FooterAnnotation(`Exit Codes:
  75   the lock is held by another client, or the version does not match
  76   the token no longer holds the lock
  77   permission denied`),
		Example: `  lockstep set /config/limit 100
  lockstep set /config "" --recursive --dry-run
  lockstep lock /deploy -- sh -c 'lockstep set /deploy "$(hostname)" --until-released; ./deploy.sh'
  lockstep set /config/limit 200 --if-version "$(lockstep get /config/limit -o json | jq -r .value.version)"`,
		Args:              recursive.argsValidator(cli.ExactArgs("PATH", "VALUE"), "PATH", "VALUE"),
		ValidArgsFunction: cli.CompletePath(conn),
	}
	f.format = render.AddOutputFlag(cmd)
	flags := cmd.Flags()
	flags.Uint64Var(&f.token, "token", 0, "the holder's fencing token (default: from the enclosing \"lockstep lock\")")
	flags.Uint64Var(&f.expectedVersion, "if-version", 0, "set the value only if its current version matches; use 0 to create a new value")
	flags.BoolVar(&f.clearOnRelease, "until-released", false, "clear the value when the holder releases or loses the lock")
	recursive.registerFlags(cmd, "also clear all values under PATH (VALUE must be empty)")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if recursive.enabled {
			if args[1] != "" {
				return cli.Usagef(`lockstep set: --recursive only clears values; pass "" as VALUE`)
			}
			return recursive.applyToSubtree(cmd.Context(), conn, out, args[0], *f.format,
				func(c *subtree.BulkChange) error { return c.ClearValues(cmd.Context()) })
		}
		if err := checkTokenFlag(cmd, f.token); err != nil {
			return err
		}
		var options []client.ValueOption
		if !flags.Changed("token") {
			f.token = uint64(inheritedToken(cmd.Context(), args[0]))
		}
		if f.token != 0 {
			options = append(options, client.ForToken(client.Token(f.token)))
		}
		if flags.Changed("if-version") {
			options = append(options, client.IfVersion(client.Version(f.expectedVersion)))
		}
		if f.clearOnRelease {
			if f.token == 0 {
				return cli.Usagef("lockstep set: --until-released requires a held lock; pass --token, or run this inside `lockstep lock %s`",
					prose.SafeShellArg(args[0], "PATH"))
			}
			options = append(options, client.UntilReleased())
		}
		data := []byte(args[1])
		if args[1] == "-" {
			var err error
			data, err = io.ReadAll(io.LimitReader(os.Stdin, client.MaxValueBytes+1))
			if err != nil {
				return fmt.Errorf("reading the value: %w", err)
			}
			if len(data) > client.MaxValueBytes {
				return cli.Usagef("lockstep set: standard input is too large: a value can have at most %d bytes", client.MaxValueBytes)
			}
			if len(data) == 0 { // the command that feeds the pipe has probably failed
				return cli.Usagef(`lockstep set: standard input is empty, so the value was not changed; to clear it, run: lockstep set %s ""`,
					prose.SafeShellArg(args[0], "PATH"))
			}
		}
		return setValue(cmd.Context(), conn, out, args[0], data, *f.format, options)
	}
	return cmd
}

func setValue(
	ctx context.Context, conn *cli.Connector, out cli.Output, path string, data []byte, format render.Format, options []client.ValueOption,
) error {
	set := func(ctx context.Context, c *client.Cluster) error {
		session, err := c.NewSession(ctx, client.WithLabel(cli.ProcessLabel("set")))
		if err != nil {
			return err
		}
		defer cli.EndSession(out, session)
		version, err := session.SetValue(ctx, path, data, options...)
		if errors.Is(err, client.ErrHeld) {
			return newBlockedWriteError(ctx, c, path, err)
		}
		if err != nil {
			return err
		}
		if format == render.FormatTable {
			_, err = fmt.Fprintln(out.Stdout, version)
			return err
		}
		response := valueOutput{Path: path}
		if version != 0 {
			response.Value = &client.Value{Data: data, Version: version}
		}
		return render.EncodeDocument(out.Stdout, format, response)
	}
	return conn.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
		return cli.WithOwningCluster(ctx, c, path, func(owner *client.Cluster) error { return set(ctx, owner) })
	})
}
