package inspectcmd

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v4"

	"lockstep/client"
	"lockstep/client/clienttest"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/nodes/nodestest"
)

// startBlockedListCommand runs a command until its first output. The command then blocks until finish is called.
func startBlockedListCommand(t *testing.T, cluster *clienttest.Cluster, command string) (finish func() ([]byte, error)) {
	t.Helper()
	r, w := io.Pipe()
	c, _ := cluster.Connect(t)
	root := &cobra.Command{Use: "lockstep", SilenceErrors: true, SilenceUsage: true}
	conn := cli.NewConnector(root, io.Discard)
	conn.Dial = func(context.Context) (*client.Client, error) { return c, nil }
	root.AddCommand(Commands(conn, cli.Output{Stdout: w, Stderr: io.Discard})...)
	root.SetArgs(strings.Fields(command))
	go func() { w.CloseWithError(root.ExecuteContext(t.Context())) }()
	var out bytes.Buffer
	_, err := io.CopyN(&out, r, 1)
	require.NoError(t, err)
	return func() ([]byte, error) {
		_, err := out.ReadFrom(r)
		return out.Bytes(), err
	}
}

func TestLongListingsAreStreamed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := clienttest.StartFederation(t, nodestest.Config{NodeCount: 1}, "a", "b")
		f.Move(t, "/far", "b")
		a := f.Clusters["a"]
		c, _ := a.Connect(t)
		acquire := func(path string) {
			_, err := c.AcquireLease(t.Context(), client.LeaseRequest{Path: path, Label: "job", TTL: time.Hour})
			require.NoError(t, err)
		}
		const near = 2000 // exactly two pages
		for i := range near {
			acquire(fmt.Sprint("/near/", i))
		}
		acquire("/far/0")
		parsers := map[string]func([]byte, any) error{"json": json.Unmarshal, "yaml": yaml.Unmarshal}

		// A slow reader must receive every entry exactly once.
		for command, want := range map[string]int{
			"locks": near + 1, "locks -o json": near + 1, "locks -o yaml": near + 1, "locks /near --client job -o json": near,
			"sessions": near + 1, "sessions --client job -o json": near + 1, "sessions /near": near,
		} {
			finish := startBlockedListCommand(t, a, command)
			a.Sleep(3 * cli.DefaultTimeout)
			out, err := finish()
			require.NoError(t, err, command)
			require.Equal(t, want, bytes.Count(out, []byte("job")), command)
			if _, format, found := strings.Cut(command, "-o "); found {
				var document struct {
					Locks, Sessions []struct{}
					Total           int
				}
				require.NoError(t, parsers[format](out, &document), command)
				require.Equal(t, []int{want, want}, []int{document.Total, len(document.Locks) + len(document.Sessions)}, command)
			} else {
				require.Equal(t, 1+want-near, bytes.Count(out, []byte("EXPIRES")), "%s: one header per cluster", command)
			}
		}

		finish := startBlockedListCommand(t, a, "locks")
		f.Move(t, "/other", "b")
		_, err := finish()
		require.ErrorContains(t, err, "paths moved")

		// If the command fails after the first page, its output must not parse as a valid document.
		for format, parse := range parsers {
			running := []func() ([]byte,
				error){startBlockedListCommand(t, a, "locks -o "+format), startBlockedListCommand(t, a, "locks /near -o "+format)}
			a.Crash(a.Names()[0])
			for _, finish := range running {
				out, err := finish()
				require.ErrorIs(t, err, client.ErrUnavailable)
				require.Contains(t, string(out), "/near/0")
				require.Error(t, parse(out, new(any)), format)
			}
			a.StartNode(a.Names()[0])
			a.AwaitLeader()
		}
	})
}
