package main

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/cmd/lockstep/internal/jobsocket"
)

func TestUsageErrors(t *testing.T) {
	t.Setenv(jobsocket.PathEnvVar, "") // the tests themselves may run under a lock
	for _, c := range []struct{ name, args, want string }{
		{"typo in a command", "lok /x", `unknown command "lok" (did you mean "lock"?)`},
		{"typo in a flag", "lock /x --tri -- ls", `unknown flag: --tri (did you mean "--try"?)`},
		{"flag of another command", "version -o json", "unknown flag: -o; run `lockstep version --help` for usage"},
		{"what others call it", "unlock /x", `did you mean "release"?`},
		{"typo in a format", "locks -o jsn", `did you mean "json"?`},
		{"no path", "lock -- ls", "PATH is missing"},
		{"no command", "lock /x", "CMD is missing"},
		{"no command after dashes", "lock /x --", "CMD is missing"},
		{"no dashes", "lock /x ls", "before the command; try: lockstep lock /x -- ls"},
		{"no dashes, and a flag of the command", "lock /x ls -l", "before the command; try: lockstep lock /x -- ls"},
		{"no dashes, and a long flag of the command", "lock /x --try ls --all /y", "before the command; try: lockstep lock /x -- ls"},
		{"no dashes in an election", "elect x serve -p 80", "before the command; try: lockstep elect x -- serve"},
		{"typo in a flag behind two paths", "lock /x /y --tri -- ls", `did you mean "--try"?`},
		{"flag of flock", "lock -n /x -- ls", `unknown flag: -n (did you mean "--try"?)`},
		{"flag of flock with a value", "lock -w 10 /x -- ls", `unknown flag: -w (did you mean "--wait"?)`},
		{"a path twice", "lock /x /y shared:/x -- ls", "/x is listed twice: list each lock once"},
		{"too many paths", "lock" + strings.Repeat(" /x", 65) + " -- ls", "too many locks in one request: 65 (maximum 64)"},
		{"more permits than there are, before a path", "lock /x 6of5:/y -- ls", "permits 6/5: expected N/TOTAL"},
		{"no mode before a path", "lock /x c:/y -- ls", `unknown mode "c"`},
		{"no exit code", "lock /x --conflict-exit-code 256 -- ls", "must be between 0 and 255"},
		{"what is no path", "convert X /a /b", `unexpected argument "/b"`},
		{"try and wait", "lock /x --try --wait 3s -- ls", "--try and --wait cannot be used together"},
		{"negative wait", "lock /x --wait -3s -- ls", "--wait -3s: must not be negative"},
		{"zero hold", "lock /x --hold 0 -- ls", "--hold 0s: must be positive"},
		{"negative delay", "lock /x --delay -1s -- ls", "--delay -1s: must not be negative"},
		{"no such stop signal", "lock /x --stop-signal STOP -- ls", "must be TERM, INT,"},
		{"no time to yield", "lock /x --yield 0s -- ls", "--yield 0s: must be positive"},
		{"release of another client's lock", "release /x", "--force is required"},
		{"subtree without force", "release /x -r", "--force is required"},
		{"subtree of nothing", "release -r", "PATH is missing"},
		{"subtree of a handle", "release @file -r", "is not a lock path"},
		{"subtree of an empty variable", "release /x/ --force -r", `did you mean "/x"?`},
		{"subtree of everything", "release / --force -r", "confirm with --yes"},
		{"subtree and token", "release /x --force -r --token 3", "cannot be used together"},
		{"subtree and value", "set /x y -r", "only clears values"},
		{"dry run of one lock", "release /x --force --dry-run", "require --recursive"},
		{"release with token 0", "release /x --force --token 0", "invalid --token 0"},
		{"write with token 0", "set /x y --token 0", "invalid --token 0"},
		{"handle and token", "release @file --token 3", "--token requires --force"},
		{"release of nothing", "release --force", "PATH is missing"},
		{"no such mode", "lock /x --mode Y -- ls", "must be IS, IX, S, SIX or X"},
		{"two modes", "lock /x --mode S --shared -- ls", "cannot be used together"},
		{"permits of nothing", "lock /x --permits 2 -- ls", "such as 1/5"},
		{"more permits than there are", "lock /x --permits 6/5 -- ls", "such as 1/5"},
		{"permits and a mode", "lock /x --permits 1/5 --shared -- ls", "--permits cannot be used with --shared"},
		{"a priority too high", "lock /x --priority 1001 -- ls", "must be between 0 and 1000"},
		{"no such policy", "policy /x --queue lifo", `unknown policy "lifo"`},
		{"no permission to allow", "acl allow ann /x", "PERMISSIONS is missing"},
		{"no such permission", "acl allow ann /x fly", `lockstep acl allow: unknown permission "fly"`},
		{"password without a principal", "passwords issue", "PRINCIPAL is missing"},
		{"password that has expired", "passwords issue ci --expires 2001-01-01", "expected a future time"},
		{"empty expiry", "passwords issue ci --expires=", "expected a future time"},
		{"empty network", "passwords limit 0123456789ab --from=", "expected networks or addresses"},
		{"host for a network", "passwords issue ci --from example.com", "expected networks or addresses"},
		{"no limit", "passwords limit 0123456789ab", "specify a limit"},
		{"principal for an ID", "passwords revoke ci", "run `lockstep passwords`"},
		{"no such scheme", "policy /x --deadlocks pray", `unknown deadlock scheme "pray"`},
		{"no such switch", "policy /x --hierarchy maybe", "--hierarchy maybe: must be on or off"},
		{"rules for no namespace", "policy --queue fifo", "PATH is missing"},
		{"convert without a mode", "convert", "MODE is missing"},
		{"convert to no mode", "convert Y", "invalid mode Y"},
		{"convert outside", "convert X", "a command run by `lockstep lock`"},
		{"value without a path", "set", "PATH is missing"},
		{"no value", "set /x", "VALUE is missing"},
		{"until-released without a lock", "set /x y --until-released", "--until-released requires a held lock"},
		{"election without a name", "elect", "NAME is missing"},
		{"election for nothing", "elect scheduler", "CMD is missing"},
		{"election without dashes", "elect scheduler run", "missing -- before the command"},
		{"election of two", "elect a b -- run", `unexpected argument "b"`},
		{"leader without a name", "elect a --as= -- run", "--as is empty"},
		{"no duration", "lock /x --wait soon -- ls", "--wait soon: expected a duration with a unit, such as 30s"},
		{"no unit", "lock /x --wait 5 -- ls", "--wait 5: expected a duration with a unit, such as 30s"},
		{"relative prefix", "locks orders", `did you mean "/orders"?`},
		{"two prefixes", "waiters /a /b", `unexpected argument "/b"`},
		{"no position", "watch --from here", `invalid position "here"`},
		{"listing from earlier", "watch --listing --from 3.1", "cannot be used together"},
		{"no node", "members add", "NODE is missing"},
		{"no address", "members add n4", "ADDRESS is missing"},
		{"no port", "members add n4 10.0.0.4", "use host:port"},
		{"fragment in an address", "members add n4 10.0.0.4:7411#", "use host:port"},
		{"no name of a node", "members add N4 10.0.0.4:7411", `"N4" is not a node ID`},
		{"typo in a change of members", "members repalce n3", `did you mean "replace"?`},
		{"typo in a change of routes", "routes mvoe /x", `did you mean "move"?`},
		{"move to nowhere", "routes move /x", "--to is missing"},
		{"move of a part of a namespace", "routes move /x/y --to b", "is not a namespace"},
		{"slots backwards", "routes move /x --to b --slots 9-3", "such as 0-63"},
		{"slot too high", "routes move /x --to b --slots 256", "from 0 to 255"},
		{"no pause", "routes balance --pause 0s", "--pause 0s: must be positive"},
		{"slots of everything", "routes spread /", "has no slots"},
		{"name that the option would reject", "routes init Shop", "is not a federation name"},
		{"name for an address", "routes add b", "use host:port"},
		{"argument too many", "status now", `unexpected argument "now"`},
		{"no time at all", "locks --timeout 0s", "--timeout 0s: must be positive"},
	} {
		t.Run(c.name, func(t *testing.T) {
			var out, errs bytes.Buffer
			assert.Equal(t, cli.ExitUsage, runForExitCode(strings.Fields(c.args), &out, &errs), errs.String())
			assert.Contains(t, errs.String(), c.want)
			assert.True(t, strings.HasPrefix(errs.String(), "lockstep"), errs.String())
			assert.NotContains(t, errs.String(), ": lockstep: ", "package names mean nothing to users of the command")
			if strings.HasPrefix(c.args, "convert") {
				assert.Equal(t, "(exit 64)\n", out.String())
				return
			}
			assert.Empty(t, out.String())
		})
	}
}

// No cluster is configured, so a command that connected before validating would return a different error.
func TestInvalidPathsFailFast(t *testing.T) {
	for _, path := range []string{
		"/x/", "//x", "/x//y", "/x/../y", "x", "", "/caf\xe9", "/a\nb", "/\x1b[31mred", "/" + strings.Repeat("x", 10_000),
	} {
		for _, args := range [][]string{
			{"lock", path, "--", "true"},
			{"lock", "/fine", path, "--skip", "--", "true"},
			{"lock", "shared:" + path, "--", "true"},
			{"acquire", path},
			{"elect", "/x/" + path + "/", "--", "true"},
			{"get", path},
			{"set", path, "value"},
			{"explain", path},
			{"release", path, "--force"},
			{"locks", path},
			{"sessions", path},
			{"waiters", path},
			{"watch", path},
			{"policy", path},
		} {
			if path == "/x/" && slices.Contains([]string{"locks", "sessions", "waiters", "watch", "policy"}, args[0]) {
				continue // prefixes may end in a slash
			}
			var errs bytes.Buffer
			assert.Equal(t, cli.ExitUsage, runForExitCode(args, &bytes.Buffer{}, &errs), "%q", args)
			assert.Regexp(t, "^lockstep "+args[0]+": .* is not a lock path: .*\n$", errs.String(), "%q", args)
			assert.Less(t, errs.Len(), 400, "%q", args)
			assert.NotContains(t, errs.String(), "\x1b")
		}
	}
}

func TestUnrunnableCommandFailsBeforeLocking(t *testing.T) {
	var errs bytes.Buffer
	assert.Equal(t, cli.ExitCommandNotFound, runForExitCode([]string{"lock", "/x", "--", "no-such-command-anywhere"}, &bytes.Buffer{}, &errs))
	plain := filepath.Join(t.TempDir(), "plain")
	require.NoError(t, os.WriteFile(plain, nil, 0o600))
	assert.Equal(t, cli.ExitNotExecutable, runForExitCode([]string{"lock", "/x", "--", plain}, &bytes.Buffer{}, &errs))
}

// Every command must have a description and examples.
func TestHelpText(t *testing.T) {
	var visit func(cmd *cobra.Command)
	visit = func(cmd *cobra.Command) {
		for _, c := range cmd.Commands() {
			visit(c)
		}
		assert.NotEmpty(t, cmd.Short, cmd.CommandPath())
		assert.NotEmpty(t, cmd.Long, cmd.CommandPath())
		if cmd.Name() != "version" {
			assert.Contains(t, cmd.Example, "lockstep", cmd.CommandPath())
		}
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			value, _ := pflag.UnquoteUsage(f)
			assert.NotContains(t, value, " ", "%s --%s: what stands for its value is one word", cmd.CommandPath(), f.Name)
		})
		for line := range strings.SplitSeq(cmd.Long, "\n") {
			assert.LessOrEqual(t, len(line), 100, "%s: %s", cmd.CommandPath(), line)
		}
	}
	visit(rootCommand(cli.Output{}))
}

// The usage and examples must appear on the first screen. Details belong in the docs.
func TestHelpDescriptionsAreShort(t *testing.T) {
	const maxWords = 100
	var visit func(cmd *cobra.Command)
	visit = func(cmd *cobra.Command) {
		var out bytes.Buffer
		args := append(strings.Fields(cmd.CommandPath())[1:], "--help")
		require.Equal(t, cli.ExitOK, runForExitCode(args, &out, &out), cmd.CommandPath())
		description, _, found := strings.Cut(out.String(), "\nUsage:\n")
		assert.True(t, found, cmd.CommandPath())
		assert.LessOrEqual(t, len(strings.Fields(description)), maxWords, cmd.CommandPath())
		for _, c := range cmd.Commands() {
			visit(c)
		}
	}
	visit(rootCommand(cli.Output{}))
}

// Only commands that do not use a cluster are ungrouped.
func TestHelpListsCommandsInGroups(t *testing.T) {
	var out bytes.Buffer
	code, _ := runCommandLine([]string{"--help"}, &out, &out)
	require.Equal(t, cli.ExitOK, code)
	assert.Regexp(t, `(?s)Locking Commands:.*\n  lock .*Inspection Commands:.*\n  locks .*Administration Commands:.*\n  backup `, out.String())
	assert.Regexp(t, `Additional Commands:\n  completion .*\n  config .*\n  help .*\n  version .*\n\n`, out.String())
}

// Existing scripts may still use the old command name, "snapshot".
func TestBackupCommandAlias(t *testing.T) {
	cmd, _, err := rootCommand(cli.Output{}).Find([]string{"snapshot", "save"})
	require.NoError(t, err)
	assert.Equal(t, "lockstep backup save", cmd.CommandPath())
}

func runForExitCode(args []string, out, errs io.Writer) int {
	code, _ := runCommandLine(args, out, errs)
	return code
}
