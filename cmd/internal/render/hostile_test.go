package render

import (
	"bytes"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"os/exec"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client/inspect"
	"lockstep/internal/prose"
)

// hostileName is a malicious name containing a clear-screen sequence, a newline, shell injection and a
// right-to-left override.
const hostileName = "/a\x1b[2J\nlockstep $(touch /pwned) `touch /pwned` 'b'; touch /pwned\u202e\u009b2J"

// outputWriters lists all functions that print command output.
var outputWriters = map[string]any{
	"WriteACL": WriteACL, "WriteACLChange": WriteACLChange, "WritePermissionTest": WritePermissionTest,
	"WritePassword": WritePassword, "WritePasswords": WritePasswords,
	"WriteBackup": WriteBackup, "WriteConfig": WriteConfig, "WriteEvent": WriteEvent, "WriteWatchGap": WriteWatchGap,
	"WriteLockExplanation": func(w io.Writer, f Format, x *inspect.Explanation) error {
		return WriteLockExplanation(w, f, NewLockExplanation(x))
	},
	"FormatLockHolder": func(w io.Writer, _ Format, x *inspect.Explanation) error {
		return Fprintf(w, "%s\n", FormatLockHolder(x))
	},
	"FormatBlockedReason": func(w io.Writer, _ Format, x *inspect.Explanation, waiter *inspect.ExplainedWaiter) error {
		return Fprintf(w, "%s\n", FormatBlockedReason(x, waiter))
	},
	"WriteHistory": WriteHistory, "WriteLocks": writeLocks, "WriteSessions": writeSessions,
	"WriteWaitGraph": WriteWaitGraph, "WriteJobRuns": WriteJobRuns, "WriteRateLimiter": WriteRateLimiter,
	"WriteWaiters": WriteWaiters, "WriteMembers": WriteMembers, "WriteRevokedGrants": WriteRevokedGrants, "WritePolicies": WritePolicies,
	"WritePrincipalUsage": WritePrincipalUsage, "WriteOrphanedResources": WriteOrphanedResources,
	"WriteDeadlocks": WriteDeadlocks, "WriteStatus": WriteStatus, "WriteTop": WriteTop,
	"WriteRoutes": WriteRoutes, "WriteRangeMoves": WriteRangeMoves,
	"Write": func(w io.Writer, f Format, cluster, problem string) error {
		l := NewListingWriter(w, f, cluster, cluster)
		l.Sections[0].Finish(problem)
		return errors.Join(l.Sections[1].WriteLocks(testLocks, "/"), l.Close())
	},
	"WriteCompletedMove": func(w io.Writer, _ Format, s MoveStep) error { return WriteCompletedMove(w, s.Step) },
	"WriteStatus of one cluster": func(w io.Writer, f Format, c ClusterStatus) error {
		c.Federation = nil
		return WriteStatus(w, f, c)
	},
	"WriteTop of one cluster": func(w io.Writer, f Format, t TopSample) error {
		t.Clusters, t.Cluster.ConnectionProblem = nil, ""
		return WriteTop(w, f, t, SortByQueueLength, 0 /* width */)
	},
}

// fillWithHostileValues populates v with hostileName for strings, n for numbers and n%3 elements for
// slices. Varying n exercises different branches.
func fillWithHostileValues(v reflect.Value, n, depth int) {
	if !v.CanSet() || depth > 12 {
		return
	}
	if _, ok := v.Interface().(time.Time); ok {
		v.Set(reflect.ValueOf(time.Now().Add(-time.Duration(n) * time.Minute)))
		return
	}
	switch v.Kind() {
	case reflect.String:
		if v.Type() == reflect.TypeFor[string]() {
			v.SetString(hostileName)
		}
	case reflect.Bool:
		v.SetBool(n%2 == 1)
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		v.SetInt(int64(n))
	case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		v.SetUint(uint64(n))
	case reflect.Float64:
		v.SetFloat(float64(n))
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fillWithHostileValues(v.Elem(), n, depth+1)
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			v.SetBytes([]byte(hostileName))
			return
		}
		v.Set(reflect.MakeSlice(v.Type(), n%3, n%3))
		for i := range v.Len() {
			fillWithHostileValues(v.Index(i), n, depth+1)
		}
	case reflect.Struct:
		for i := range v.NumField() {
			fillWithHostileValues(v.Field(i), n, depth+1)
		}
	default: // maps and interfaces stay empty
	}
}

// extractSuggestedCommands extracts the suggested commands that a user might paste into a shell.
func extractSuggestedCommands(text string) (commands []string) {
	for line := range strings.Lines(text) {
		if _, command, found := strings.Cut(line, "lockstep "); found && !strings.HasPrefix(command, "$(touch") {
			command, _, _ = strings.Cut(command, "  # ")
			commands = append(commands, "lockstep "+strings.TrimSpace(command))
		}
	}
	return commands
}

// Untrusted names must not allow terminal or shell injection.
func TestHostileNamesAreQuotedEverywhere(t *testing.T) {
	bash, err := exec.LookPath("bash")
	require.NoError(t, err)
	tried := map[string]bool{}
	for name, writer := range outputWriters {
		f := reflect.ValueOf(writer)
		for _, format := range []Format{FormatTable, FormatJSON, FormatYAML} {
			for n := range 8 {
				var out bytes.Buffer
				args := []reflect.Value{reflect.ValueOf(&out), reflect.ValueOf(format)}
				for i := 2; i < f.Type().NumIn(); i++ {
					arg := reflect.New(f.Type().In(i)).Elem()
					fillWithHostileValues(arg, n, 0)
					args = append(args, arg)
				}
				f.Call(args)
				message := fmt.Sprintf("%s as %s, with %d", name, format, n)
				text := out.String()
				require.Equal(t, prose.EscapeMultiline(text), text, message)
				if format != FormatTable {
					continue
				}
				for line := range strings.Lines(text) {
					require.False(t, strings.HasPrefix(line, "lockstep $(touch"), "%s: a name begins a line:\n%s", message, text)
				}
				for _, command := range extractSuggestedCommands(text) {
					tried[command] = true
				}
			}
		}
	}
	require.Greater(t, len(tried), 5, "the test finds no proposed commands")
	for command := range tried {
		run := exec.Command(bash, "-c", "lockstep() { :; }\ntouch() { echo pwned >&2; }\n"+command)
		out, _ := run.CombinedOutput() // trailing prose may not be valid shell syntax
		assert.NotContains(t, string(out), "pwned\n", command)
	}
}

func TestInjectionTestCoversAllWriters(t *testing.T) {
	files, err := filepath.Glob("[^_]*.go")
	require.NoError(t, err)
	for _, name := range files {
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, 0)
		require.NoError(t, err)
		for _, d := range file.Decls {
			if f, ok := d.(*ast.FuncDecl); ok && strings.HasPrefix(f.Name.Name, "Write") {
				assert.Contains(t, outputWriters, f.Name.Name)
			}
		}
	}
}
