package lockcmd

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"lockstep/client"
	"lockstep/cmd/internal/cmdline"
	"lockstep/cmd/internal/render"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/cmd/lockstep/internal/jobsocket"
	"lockstep/internal/configfile"
	"lockstep/internal/prose"
)

// leaseHandleEnvVar is the environment variable from which renew and release read the handle by default.
const leaseHandleEnvVar = "LOCKSTEP_HANDLE"

const leaseHandlePrefix = "lockstep1."

// minLeaseHandleTTL is the shortest --ttl. A shorter lease could expire before the next step starts.
const minLeaseHandleTTL = 3 * time.Second

// leaseHandle lets a later process renew or release a lease. It contains the lease's secret.
type leaseHandle struct {
	Paths []string `json:"paths"`
	// Cluster is the cluster that granted the lease. It cannot change, because locks are never moved while held.
	Cluster string         `json:"cluster"`
	Secret  string         `json:"secret"`
	Tokens  []client.Token `json:"tokens"`
}

func (h leaseHandle) String() string {
	text, err := json.Marshal(h)
	if err != nil {
		panic("lockstep: failed to encode handle: " + err.Error())
	}
	return leaseHandlePrefix + base64.RawURLEncoding.EncodeToString(text)
}

func parseLeaseHandle(text string) (h leaseHandle, err error) {
	encoded, found := strings.CutPrefix(strings.TrimSpace(text), leaseHandlePrefix)
	data, err := base64.RawURLEncoding.DecodeString(encoded)
	if err == nil {
		err = json.Unmarshal(data, &h)
	}
	if !found || err != nil || len(h.Paths) == 0 || h.Secret == "" {
		return h, cli.Usagef("lockstep: invalid or truncated handle: expected the output of `lockstep acquire`, which starts with %q",
			leaseHandlePrefix)
	}
	return h, nil
}

// readLeaseHandle reads the handle from an @FILE argument, a literal argument, or the environment.
func readLeaseHandle(out cli.Output, cmd *cobra.Command, args []string) (leaseHandle, error) {
	text := os.Getenv(leaseHandleEnvVar)
	if len(args) > 0 {
		text = args[0]
		if strings.HasPrefix(text, leaseHandlePrefix) {
			out.Notef("warning: the handle is visible to other users in the process list; use %s or @FILE instead", leaseHandleEnvVar)
		}
	}
	if text == "" {
		return leaseHandle{}, cli.Usagef("%s: the handle is missing: pass @FILE, or set %s to the output of `lockstep acquire`",
			cmd.CommandPath(), leaseHandleEnvVar)
	}
	if file, ok := strings.CutPrefix(text, "@"); ok {
		content, err := configfile.ReadText(file)
		if err != nil {
			return leaseHandle{}, cli.Usagef("%s: %v", cmd.CommandPath(), err)
		}
		text = content
	}
	return parseLeaseHandle(text)
}

type acquireOutput struct {
	Handle string              `json:"handle"`
	Locks  []acquireOutputLock `json:"locks"`
	TTL    string              `json:"ttl"`
}

type acquireOutputLock struct {
	Path       string       `json:"path"`
	Mode       string       `json:"mode"`
	Token      client.Token `json:"token"`
	TokenFloor client.Token `json:"floor"`
}

func acquireCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	f := lockFlags{commandPath: "lockstep acquire"}
	var file string
	var env bool
	cmd := &cobra.Command{
		Use:   "acquire PATH... [flags]",
		Short: "Acquire locks for a multi-step pipeline",
		Long: `Acquire locks with a lease and print a handle. Later steps, on any machine, can use the handle
to renew or release the locks. The handle is a secret, so keep it out of logs and command lines.

Unlike "lockstep lock", this command cannot stop your job if the lease expires. Run "lockstep
renew" before each step that needs the lock.`,
		Example: `  lockstep acquire /deploy --ttl 30m --file deploy.lock
  lockstep renew @deploy.lock && ./deploy-next-part
  lockstep release @deploy.lock
  umask 077; lockstep acquire /deploy --ttl 30m --env > lock.env     # variables for later jobs`,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return cli.Usagef("lockstep acquire: PATH is missing; usage: %s", cmd.UseLine())
			}
			return nil
		},
	}
	format := render.AddOutputFlag(cmd)
	flags := cmd.Flags()
	f.registerCommonFlags(flags)
	flags.DurationVar(&f.ttl, "ttl", 10*time.Minute, "lease TTL; the lock is released after this long unless it is renewed")
	flags.StringVar(&f.note, "note", "",
		"note to show to other users (default: the CI job URL)")
	flags.StringVar(&file, "file", "", "write the handle to this `file` (mode 0600) instead of printing it")
	flags.BoolVar(&env, "env", false,
		"print shell assignments for "+leaseHandleEnvVar+", LOCKSTEP_PATH, LOCKSTEP_TOKEN and LOCKSTEP_FLOOR")
	cmdline.GroupFlags(cmd, "Mode", "shared", "mode", "permits")
	cmdline.GroupFlags(cmd, "Wait", "wait", "try", "priority", "latest")
	cmdline.GroupFlags(cmd, "Output", "file", "env", "output")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		f.resolveMaxWait(cmd.Flags())
		f.revokeGrace = defaultRevokeGrace
		f.waitStartedAt = time.Now()
		locks, err := parseLockRequests(out, cmd.CommandPath(), args)
		if err == nil {
			err = f.validate()
		}
		if err != nil {
			return err
		}
		if f.ttl < minLeaseHandleTTL {
			return cli.Usagef("%s: --ttl %v is too short: must be at least %v", cmd.CommandPath(), f.ttl, minLeaseHandleTTL)
		}
		if _, err := os.Stat(filepath.Dir(file)); err != nil { // fail early, before waiting for the lock
			return cli.Usagef("%s: --file: %v", cmd.CommandPath(), err)
		}
		defer catchSIGPIPE()()
		return runAcquire(cmd.Context(), conn, out, locks, f, func(got acquireOutput) error {
			if file != "" {
				if err := writeSecretFile(file, got.Handle+"\n"); err != nil {
					return err
				}
				got.Handle = "@" + file
			}
			return writeAcquireOutput(out, *format, got, file != "", env)
		})
	}
	return cmd
}

// writeSecretFile writes text to a file with mode 0600. An existing file is replaced rather than
// overwritten, because other users may have it open.
func writeSecretFile(name, text string) error {
	if info, err := os.Stat(name); err == nil && !info.Mode().IsRegular() { // a pipe or a terminal
		return os.WriteFile(name, []byte(text), 0o600)
	}
	return configfile.WriteAtomic(name, []byte(text), 0o600)
}

// quoteForEval quotes s for use in a shell assignment. Unlike prose.SafeShellArg, it never substitutes a
// placeholder. Backslashes are escaped outside the quotes so that fish and POSIX shells parse them the same way.
func quoteForEval(s string) string {
	if prose.IsShellLiteral(s) {
		return s
	}
	return "'" + strings.NewReplacer(`'`, `'\''`, `\`, `'\\'`).Replace(s) + "'"
}

func writeAcquireOutput(out cli.Output, format render.Format, got acquireOutput, inFile, env bool) error {
	var text strings.Builder
	switch {
	case env:
		fmt.Fprintf(&text, "%s=%s\n", leaseHandleEnvVar, quoteForEval(got.Handle))
		for i, l := range got.Locks {
			suffix := jobsocket.EnvVarSuffix(i)
			fmt.Fprintf(&text, "LOCKSTEP_PATH%s=%s\nLOCKSTEP_TOKEN%s=%v\nLOCKSTEP_FLOOR%s=%v\n",
				suffix, quoteForEval(l.Path), suffix, l.Token, suffix, l.TokenFloor)
		}
	case format != render.FormatTable:
		return render.EncodeDocument(out.Stdout, format, got)
	case !inFile:
		text.WriteString(got.Handle + "\n")
	}
	_, err := io.WriteString(out.Stdout, text.String())
	return err
}

func renewCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	return &cobra.Command{
		Use:   "renew [@FILE]",
		Short: "Renew locks acquired with \"lockstep acquire\"",
		Long: `Extend a lease by its original TTL. The handle is read from FILE, or from LOCKSTEP_HANDLE if no
file is given.`,
		Annotations: cmdline.FooterAnnotation(`Exit Codes:
  76   the locks were lost or are being revoked; stop the job and run "lockstep release"`),
		Example: `  lockstep renew @deploy.lock && ./next-step`,
		Args:    cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			h, err := readLeaseHandle(out, cmd, args)
			if err != nil {
				return err
			}
			return renewLeaseHandle(cmd.Context(), conn, out, h)
		},
	}
}
