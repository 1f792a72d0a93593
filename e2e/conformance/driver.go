//go:build unix

package conformance

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/internal/localcluster"
)

const (
	// hangTimeout is how long to wait for an expected event.
	hangTimeout = time.Minute
	// transcriptLines is the maximum number of transcript lines that a failed test prints.
	transcriptLines = 80
)

// Driver is a running driver process. It is safe for concurrent use.
type Driver struct {
	Language string
	process  *localcluster.Process

	mu         sync.Mutex
	calls      map[string]*Call
	transcript []transcriptLine
}

type transcriptLine struct {
	// test names the test that made the call. It is empty for log output.
	test string
	text string
}

// Start runs a driver for the duration of the test. env contains the cluster connection settings.
func (l *Language) Start(t *testing.T, env ...string) *Driver {
	t.Helper()
	d := &Driver{Language: l.Name, calls: map[string]*Call{}}
	var err error
	d.process, err = localcluster.StartProcess(localcluster.Command{
		Path: "/bin/sh", Args: []string{"-c", "exec " + l.run}, Dir: l.buildDir(t), OnLine: d.receive,
		Env: append([]string{"NODE_EXTRA_CA_CERTS="}, env...),
	})
	require.NoError(t, err)
	t.Cleanup(func() {
		d.Signal(syscall.SIGKILL)
		<-d.process.Exited()
		d.PrintOnFailure(t)
	})
	return d
}

func (d *Driver) receive(output []byte) {
	d.mu.Lock()
	defer d.mu.Unlock()
	line := strings.TrimSpace(string(output))
	id, event, _ := strings.Cut(line, " ")
	c := d.calls[id]
	if c == nil {
		d.recordLocked("", line)
		return
	}
	d.recordLocked(c.client.t.Name(), "< "+line)
	if loss, found := strings.CutPrefix(event, "lost "); found {
		c.losses = append(c.losses, loss)
	} else {
		c.events = append(c.events, event)
	}
	select {
	case c.changed <- struct{}{}:
	default:
	}
}

func (d *Driver) recordLocked(test, text string) {
	d.transcript = append(d.transcript, transcriptLine{test, time.Now().Format("04:05.000 ") + text})
}

func (d *Driver) linesOf(test string) (lines []string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, line := range d.transcript {
		if line.test == test {
			lines = append(lines, line.text)
		}
	}
	return lines
}

// Log returns the log output of the driver's clients so far.
func (d *Driver) Log() string { return strings.Join(d.linesOf(""), "\n") }

// PrintOnFailure prints the last calls and events of t, and the end of the log, if t has failed.
func (d *Driver) PrintOnFailure(t *testing.T) {
	t.Helper()
	if !t.Failed() {
		return
	}
	tail := func(lines []string, n int) string { return strings.Join(lines[max(0, len(lines)-n):], "\n") }
	t.Logf("%s driver:\n%s\n\n%s", d.Language, tail(d.linesOf(t.Name()), transcriptLines), tail(d.linesOf(""), transcriptLines/4))
}

// Signal sends a signal to the process.
func (d *Driver) Signal(s syscall.Signal) { d.process.Signal(s) }

// Client is a client object inside a driver. Its methods format a request like fmt.Sprintf.
type Client struct {
	*Driver
	t  *testing.T
	id string
}

// Open creates a client with options such as "ttl=4". The default TTL is long enough that sessions
// never expire during a test.
func (d *Driver) Open(t *testing.T, options string) Client {
	t.Helper()
	open := Client{Driver: d, t: t}.Start("open ttl=600 %s", options)
	open.Expect("ok")
	return Client{Driver: d, t: t, id: open.id}
}

// For returns the same client, reporting failures to another test.
func (c Client) For(t *testing.T) Client {
	t.Helper()
	c.t = t
	return c
}

// Start sends a request without waiting for it.
func (c Client) Start(format string, args ...any) *Call {
	c.mu.Lock()
	defer c.mu.Unlock()
	call := &Call{client: c, id: "#" + strconv.Itoa(len(c.calls)+1), changed: make(chan struct{}, 1)}
	words := strings.Fields(fmt.Sprintf(format, args...))
	call.request = fmt.Sprintf("%s %s client=%s", call.id, strings.Join(words, " "), c.id)
	c.calls[call.id] = call
	c.recordLocked(c.t.Name(), "> "+call.request)
	c.process.WriteStdin([]byte(call.request + "\n"))
	return call
}

// Do makes a call that must succeed, and returns its result.
func (c Client) Do(format string, args ...any) string {
	c.t.Helper()
	return c.Start(format, args...).Expect("ok")
}

// Hold makes a call that must acquire its lock.
func (c Client) Hold(format string, args ...any) *Call {
	c.t.Helper()
	return c.Start(format, args...).Held()
}

// Call represents a request to the driver and the events it produces. Only one goroutine at a time may
// wait for those events.
type Call struct {
	// Token and Floor are set by Held.
	Token, Floor uint64

	client      Client
	id, request string
	changed     chan struct{}
	// events holds the unread events, and losses holds the unread lock loss notifications, which can
	// arrive at any time. Both are guarded by Driver.mu.
	events, losses []string
}

// String returns the ID by which other requests refer to the call.
func (c *Call) String() string { return c.id }

func (c *Call) pop(queue *[]string, deadline <-chan time.Time) string {
	c.client.t.Helper()
	for {
		c.client.mu.Lock()
		unread := *queue
		*queue = unread[min(1, len(unread)):]
		c.client.mu.Unlock()
		if len(unread) > 0 {
			return unread[0]
		}
		select {
		case <-c.changed:
		case <-c.client.process.Exited():
			c.client.t.Fatalf("the driver exited during %q", c.request)
		case <-deadline:
			c.client.t.Fatalf("hang: still waiting for %q after %v", c.request, hangTimeout)
		}
	}
}

// Next waits for the next event, ignoring lock loss notifications.
func (c *Call) Next() string {
	c.client.t.Helper()
	return c.pop(&c.events, time.After(hangTimeout))
}

// Lost waits for a lock loss notification and returns its message.
func (c *Call) Lost() string {
	c.client.t.Helper()
	return c.pop(&c.losses, time.After(hangTimeout))
}

// Expect requires that the next event's first words match a regular expression. It returns the rest.
func (c *Call) Expect(pattern string) string {
	c.client.t.Helper()
	event := c.Next()
	match := regexp.MustCompile(`^(` + pattern + `)\b`).FindString(event)
	if match == "" {
		c.client.t.Fatalf("%q: got %q, want %q", c.request, event, pattern)
	}
	return strings.TrimSpace(event[len(match):])
}

// SkipTo discards events up to and including the given one.
func (c *Call) SkipTo(want string) {
	c.client.t.Helper()
	deadline := time.After(hangTimeout)
	for event := ""; event != want; event = c.pop(&c.events, deadline) {
		require.False(c.client.t, strings.HasPrefix(event, "error "), "%q: got %q, want %q", c.request, event, want)
	}
}

// Pending requires that the call has no unread event.
func (c *Call) Pending() {
	c.client.t.Helper()
	c.client.mu.Lock()
	defer c.client.mu.Unlock()
	require.Empty(c.client.t, c.events, "%q should still be waiting", c.request)
}

// Held waits until the call has acquired its lock, and sets Token and Floor.
func (c *Call) Held() *Call {
	c.client.t.Helper()
	_, err := fmt.Sscan(c.Expect("held"), &c.Token, &c.Floor)
	require.NoError(c.client.t, err)
	return c
}

// Send starts an operation on this call, such as "cancel".
func (c *Call) Send(request string) *Call { return c.client.Start("%s call=%s", request, c) }

// Release exits the critical section and asserts that the call succeeds.
func (c *Call) Release() {
	c.client.t.Helper()
	c.Send("release")
	c.Expect("ok")
}

// ReleaseLost exits the critical section and asserts that the call reports a lost lock.
func (c *Call) ReleaseLost() {
	c.client.t.Helper()
	c.Send("release")
	c.Expect("error LockLost")
}
