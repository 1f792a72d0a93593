package use

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"lockstep/client"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/cmd/lockstep/internal/socket"
	"lockstep/internal/configfile"
	"lockstep/internal/quote"
	"lockstep/internal/render"
)

// handleVariable names the handle that renew and release use if none is given.
const handleVariable = "LOCKSTEP_HANDLE"

// handlePrefix is the prefix of every handle.
const handlePrefix = "lockstep1."

// handle lets a later process renew or release locks. It contains the session's secret.
type handle struct {
	Paths   []string          `json:"paths"`
	TTL     time.Duration     `json:"ttl"`
	Session client.Credential `json:"session"`
}

func (h handle) String() string {
	text, err := json.Marshal(h)
	if err != nil {
		panic("lockstep: a handle can always be encoded: " + err.Error())
	}
	return handlePrefix + base64.RawURLEncoding.EncodeToString(text)
}

func parseHandle(text string) (h handle, err error) {
	encoded, found := strings.CutPrefix(strings.TrimSpace(text), handlePrefix)
	data, err := base64.RawURLEncoding.DecodeString(encoded)
	if err == nil {
		err = json.Unmarshal(data, &h)
	}
	if !found || err != nil || len(h.Paths) == 0 || h.TTL <= 0 {
		return h, cli.Usagef("lockstep: invalid or truncated handle: the output of lockstep acquire begins with %q", handlePrefix)
	}
	return h, nil
}

// findHandle returns the handle that the arguments name: @FILE, the handle itself, or nothing for the one in the
// environment.
func findHandle(out cli.Output, cmd *cobra.Command, args []string) (handle, error) {
	text := os.Getenv(handleVariable)
	if len(args) > 0 {
		text = args[0]
		if strings.HasPrefix(text, handlePrefix) {
			out.Notef("all users of this machine can read this handle in the list of processes: set %s, or give @FILE instead", handleVariable)
		}
	}
	if text == "" {
		return handle{}, cli.Usagef("%s: the handle is missing: give @FILE, or set %s to what lockstep acquire printed",
			cmd.CommandPath(), handleVariable)
	}
	if file, is := strings.CutPrefix(text, "@"); is {
		content, err := os.ReadFile(file)
		if err != nil {
			return handle{}, cli.Usagef("%s: %v", cmd.CommandPath(), err)
		}
		text = string(content)
	}
	return parseHandle(text)
}

// acquired is the output of `lockstep acquire`.
type acquired struct {
	Handle string         `json:"handle"`
	Locks  []acquiredLock `json:"locks"`
	TTL    string         `json:"ttl"`
}

type acquiredLock struct {
	Path  string       `json:"path"`
	Mode  string       `json:"mode"`
	Token client.Token `json:"token"`
	Floor client.Token `json:"floor"`
	// Numbers has the numbers of the permits, as LOCKSTEP_PERMIT does.
	Numbers string `json:"numbers,omitempty"`
}

func acquireCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	var f lockFlags
	var file string
	var env bool
	cmd := &cobra.Command{
		Use:   "acquire PATH... [flags]",
		Short: "Take locks for several steps of a pipeline, without a command",
		Long: `Waits for the lock at PATH and prints a handle, or writes it to --file. Later steps, even on
other machines, renew the lock or release it with this handle. No heartbeats are sent in
between: the service frees the lock when --ttl has passed since it was acquired or last renewed.

Use "lockstep lock" wherever one process can run everything: it stops the command if the lock is
lost. With a handle, nothing stops a step, so check with "lockstep renew" before each step that
needs the lock, and let resources check the token.

Anyone who has the handle and this client's certificate can release the lock. Keep the handle
in a file or in ` + handleVariable + `, and out of command lines and logs.

--env quotes a value if a shell needs that. After a failure it prints a statement that fails,
such as "(exit 75)", so that eval fails, too.`,
		Example: `  lockstep acquire /deploy --ttl 30m --file deploy.lock
  lockstep renew @deploy.lock && ./deploy-next-part
  lockstep release @deploy.lock
  umask 077; lockstep acquire /deploy --ttl 30m --env > lock.env     # variables for later jobs`,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return cli.Usagef("lockstep acquire: PATH is missing: %s", cmd.UseLine())
			}
			return nil
		},
	}
	format := render.OutputFlag(cmd)
	flags := cmd.Flags()
	f.define(flags)
	flags.DurationVar(&f.ttl, "ttl", 10*time.Minute, "the service frees the lock after this long, unless it is renewed")
	flags.StringVar(&f.note, "note", "",
		"text that others see while you hold the lock or wait for it (default: the job's URL in a CI system)")
	flags.StringVar(&file, "file", "", "write the handle to this file, which only you can read, instead of printing it")
	flags.BoolVar(&env, "env", false,
		"print variables for a shell or a CI system: "+handleVariable+", LOCKSTEP_PATH, LOCKSTEP_TOKEN, LOCKSTEP_FLOOR and LOCKSTEP_PERMIT")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		f.waitSet = cmd.Flags().Changed("wait")
		f.yield = defaultYield
		f.began = time.Now()
		locks, err := lockRequests(out, cmd.CommandPath(), args)
		if err == nil {
			err = f.check()
		}
		if err != nil {
			return err
		}
		if _, err := os.Stat(filepath.Dir(file)); err != nil { // better now than after a long wait
			return cli.Usagef("%s: --file: %v", cmd.CommandPath(), err)
		}
		defer catchSIGPIPE()()
		got, h, err := acquireHandle(cmd.Context(), conn, out, locks, f, env || *format != render.Table /* numbered */)
		if err != nil {
			return err
		}
		if file != "" {
			err = writeSecret(file, got.Handle+"\n")
			got.Handle = "@" + file
		}
		if err == nil {
			err = writeAcquired(out, *format, got, file != "", env)
		}
		if err != nil { // without the handle, the locks could not be released
			return errors.Join(err, releaseHandle(context.WithoutCancel(cmd.Context()), conn, out, h))
		}
		out.Notef("holding %s for %s, unless renewed", strings.Join(h.Paths, ", "), got.TTL)
		return nil
	}
	return cmd
}

// writeSecret writes text to a file that only its owner can read. It replaces an existing file, which others may have open.
func writeSecret(name, text string) error {
	if info, err := os.Stat(name); err == nil && !info.Mode().IsRegular() { // a pipe or a terminal
		return os.WriteFile(name, []byte(text), 0o600)
	}
	return configfile.Write(name, []byte(text), 0o600)
}

// acquireHandle acquires the locks and leaves their session to whoever has the handle. Permits get numbers if the output
// shows them.
func acquireHandle(
	ctx context.Context, conn *cli.Connector, out cli.Output, locks []client.LockRequest, f lockFlags, numbered bool,
) (got acquired, h handle, err error) {
	connecting, connected := f.connectContext(ctx)
	defer connected()
	try := func(c *client.Client, f lockFlags) error {
		session, err := c.NewSession(connecting, client.WithTTL(f.ttl), client.WithLabel(f.label("acquire")), withOuterSessions(c))
		if err != nil {
			return err
		}
		all, err := acquire(ctx, conn, out, c, session, locks, f)
		var numbers map[string]string
		if err == nil && numbered {
			numbers, err = permitNumbers(ctx, out, c, all, locks, f)
		}
		if err != nil {
			withdraw(out, session, err)
			return err
		}
		h = handle{TTL: session.TTL(), Session: session.Credential()}
		for _, l := range locks {
			g := all.At(l.Path)
			now := g.State()
			h.Paths = append(h.Paths, l.Path)
			got.Locks = append(got.Locks, acquiredLock{l.Path, now.Mode.String(), now.Token, now.Floor, numbers[l.Path]})
		}
		got.Handle, got.TTL = h.String(), h.TTL.String()
		return session.Leave(ctx)
	}
	err = conn.Do(connecting, func(_ context.Context, c *client.Client) error { return f.atOwner(connecting, c, locks[0].Path, try) })
	return got, h, err
}

func writeAcquired(out cli.Output, format render.Format, got acquired, inFile, env bool) error {
	var text strings.Builder
	switch {
	case env:
		fmt.Fprintf(&text, "%s=%s\n", handleVariable, quote.Arg(got.Handle))
		for i, l := range got.Locks {
			suffix := socket.VariableSuffix(i)
			fmt.Fprintf(&text, "LOCKSTEP_PATH%s=%s\nLOCKSTEP_TOKEN%s=%v\nLOCKSTEP_FLOOR%s=%v\n",
				suffix, quote.Arg(l.Path), suffix, l.Token, suffix, l.Floor)
			if l.Numbers != "" {
				fmt.Fprintf(&text, "LOCKSTEP_PERMIT%s=%s\n", suffix, quote.Arg(l.Numbers))
			}
		}
	case format != render.Table:
		return render.Document(out.Stdout, format, got)
	case !inFile:
		text.WriteString(got.Handle + "\n")
	}
	_, err := io.WriteString(out.Stdout, text.String())
	return err
}

func renewCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	return &cobra.Command{
		Use:   "renew [@FILE]",
		Short: "Keep locks from lockstep acquire for another TTL",
		Long: `Keeps the locks of a handle for another TTL. FILE contains the output of "lockstep acquire".
Without an argument, ` + handleVariable + ` is used.

Exit codes: 0 the locks are still held, 76 they were lost.`,
		Example: `  lockstep renew @deploy.lock && ./next-step`,
		Args:    cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			h, err := findHandle(out, cmd, args)
			if err != nil {
				return err
			}
			err = withHandle(cmd.Context(), conn, out, h, func(ctx context.Context, s *client.Session) error { return s.Leave(ctx) })
			if err == nil {
				out.Notef("holding %s for another %v", strings.Join(h.Paths, ", "), h.TTL)
			}
			return err
		},
	}
}

// releaseHandle releases the locks of a handle.
func releaseHandle(ctx context.Context, conn *cli.Connector, out cli.Output, h handle) error {
	return withHandle(ctx, conn, out, h, func(ctx context.Context, s *client.Session) error { return s.End(ctx) })
}

// withHandle takes over the session of a handle, and calls do with it.
func withHandle(ctx context.Context, conn *cli.Connector, out cli.Output, h handle, do func(context.Context, *client.Session) error) error {
	return conn.Do(ctx, func(ctx context.Context, c *client.Client) error {
		session, err := c.TakeOver(ctx, h.Session)
		if errors.Is(err, client.ReasonNewEpoch) {
			out.Notef("%s is no longer held with this handle: the cluster was restored from a backup, which ended all sessions; "+
				"the lock may stay locked for up to %v", strings.Join(h.Paths, ", "), h.TTL)
			return cli.ExitError(cli.ExitLost)
		}
		if errors.Is(err, client.ErrSessionExpired) {
			out.Notef("%s is no longer held with this handle: it was released, or not renewed within %v", strings.Join(h.Paths, ", "), h.TTL)
			return cli.ExitError(cli.ExitLost)
		}
		if err != nil {
			return err
		}
		// Ignore the locks of permit numbers.
		held := slices.DeleteFunc(session.Grants(), func(g *client.Grant) bool { return !slices.Contains(h.Paths, g.Path()) })
		if len(held) < len(h.Paths) {
			out.Notef("%s: at least one of the locks was taken away", strings.Join(h.Paths, ", "))
			cli.EndSession(out, session)
			return cli.ExitError(cli.ExitLost)
		}
		return do(ctx, session)
	})
}
