//go:build unix

package e2e

import (
	"bufio"
	"context"
	"database/sql"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/e2e/harness"
)

const rolePuppet = "puppet"

// puppet is a process that makes a call for each line "#NUMBER NAME ARGUMENTS...", without waiting for the earlier ones. It answers
// with "#NUMBER ok RESULT", or with the error in place of "ok".
type puppet struct {
	*harness.Process
	t        *testing.T
	language string
	calls    int
}

// startPuppets starts one for each package. They know only the addresses of c.
func startPuppets(t *testing.T, all []installedClient, c *harness.Cluster, env ...string) (puppets []*puppet) {
	t.Helper()
	for _, l := range all {
		puppets = append(puppets, &puppet{Process: l.start(t, c.Data, env, "puppet"), t: t, language: l.name})
	}
	return puppets
}

func startGoPuppet(t *testing.T, c *harness.Cluster) *puppet {
	t.Helper()
	return &puppet{Process: startRole(t, c, rolePuppet), t: t, language: "go"}
}

func startRole(t *testing.T, c *harness.Cluster, role string, args ...string) *harness.Process {
	t.Helper()
	self, err := os.Executable()
	require.NoError(t, err)
	return harness.Start(t, harness.Command{Path: self, Args: args, Env: []string{envRole + "=" + role, "LOCKSTEP_DATA=" + c.Data}})
}

// begin sends a call, in which a segment that begins with @ stands for the language. It returns a function that checks how the response
// begins, and returns its rest.
func (p *puppet) begin(call string) (expect func(prefix string) string) {
	p.calls++
	number := fmt.Sprintf("#%d ", p.calls)
	p.Send(number + strings.ReplaceAll(call, "/@", "/"+p.language))
	return func(prefix string) string {
		p.t.Helper()
		rest, found := strings.CutPrefix(p.Line(p.t, number), prefix)
		require.True(p.t, found, "%s: %s: want %q, got %q", p.language, call, prefix, rest)
		return rest
	}
}

// must returns the result of a call that has to succeed.
func (p *puppet) must(call string) string {
	p.t.Helper()
	return p.begin(call)("ok ")
}

// goPuppet has the calls that the tests make in all three languages.
type goPuppet struct {
	*client.Client
	stopped atomic.Bool
}

func runPuppet() error {
	c, err := client.Open(context.Background())
	if err != nil {
		return err
	}
	p := &goPuppet{Client: c}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		words := strings.Fields(lines.Text())
		go func() {
			if result, err := p.call(context.Background(), words[1], words[2:]...); err != nil {
				fmt.Println(words[0], err)
			} else {
				fmt.Println(words[0], "ok", result)
			}
		}()
	}
	return nil
}

func (p *goPuppet) call(ctx context.Context, name string, args ...string) (any, error) {
	switch name {
	case "lock":
		seconds, _ := strconv.Atoi(args[0])
		nothing := func(context.Context, *client.Grant) error { return nil }
		return "", p.Do(ctx, args[1], nothing, client.WithWait(time.Duration(seconds)*time.Second))
	case "get":
		v, err := p.Value(ctx, args[0])
		return string(v.Data), err
	case "set":
		return p.UpdateValue(ctx, args[0], func([]byte) ([]byte, error) { return []byte(args[1]), nil })
	case "count":
		return p.count(ctx, args[0], args[len(args)-1])
	case "flood":
		for i := range 200 {
			go p.flood(ctx, fmt.Sprint(args[0], i))
		}
		return "", nil
	case "stop":
		return p.stopped.Swap(true), nil
	}
	return nil, fmt.Errorf("there is no call %q", name)
}

func (p *goPuppet) flood(ctx context.Context, path string) {
	for !p.stopped.Load() {
		if _, err := p.call(ctx, "lock", "0", path); err != nil {
			time.Sleep(50 * time.Millisecond)
		}
	}
}

// count adds to a row until "stop", and keeps a copy in the lock's value.
func (p *goPuppet) count(ctx context.Context, path, database string) (added int, err error) {
	db, err := sql.Open("postgres", database)
	add := func(ctx context.Context, g *client.Grant) error {
		var n int
		if err := db.QueryRow("SELECT n FROM counters WHERE path = $1", path).Scan(&n); err != nil {
			return err
		}
		v, err := p.Value(ctx, path)
		if err != nil {
			return err
		}
		if copied, _ := strconv.Atoi(string(v.Data)); copied != n {
			return fmt.Errorf("the row has %d, and the value %d", n, copied)
		}
		time.Sleep(2 * time.Millisecond)
		if _, err := db.Exec("SELECT store($1, $2, $3, $4, 'go')", path, int64(g.Token()), int64(g.Floor()), n+1); err != nil {
			return err
		}
		added++
		_, err = g.SetValue(ctx, []byte(strconv.Itoa(n+1)))
		return err
	}
	for err == nil && !p.stopped.Load() {
		err = p.Do(ctx, path, add)
		time.Sleep(20 * time.Millisecond)
	}
	return added, err
}
