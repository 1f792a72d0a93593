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
	eventWaitTimeout   = time.Minute
	maxTranscriptLines = 80
)

// Driver is a running driver process. It is safe for concurrent use.
type Driver struct {
	Language string
	process  *localcluster.Process

	mu         sync.Mutex
	callsByID  map[string]*DriverCall
	transcript []transcriptLine
}

type transcriptLine struct {
	// testName names the test that made the call. It is empty for log output.
	testName string
	text     string
}

// StartDriver runs a driver for the duration of the test. env contains the cluster connection settings.
func (l *Language) StartDriver(t testing.TB, env ...string) *Driver {
	t.Helper()
	d := &Driver{Language: l.Name, callsByID: map[string]*DriverCall{}}
	var err error
	d.process, err = localcluster.StartProcess(localcluster.Command{
		Path: "/bin/sh", Args: []string{"-c", "exec " + l.runCommand}, Dir: l.buildDriver(t), OnLine: d.handleOutputLine,
		Env: append([]string{"NODE_EXTRA_CA_CERTS="}, env...),
	})
	require.NoError(t, err)
	t.Cleanup(func() {
		d.Signal(syscall.SIGKILL)
		<-d.process.ExitedCh()
		d.PrintOnFailure(t)
	})
	return d
}

func (d *Driver) handleOutputLine(output []byte) {
	d.mu.Lock()
	defer d.mu.Unlock()
	line := strings.TrimSpace(string(output))
	id, event, _ := strings.Cut(line, " ")
	c := d.callsByID[id]
	if c == nil {
		d.appendTranscriptLocked("", line)
		return
	}
	d.appendTranscriptLocked(c.client.t.Name(), "< "+line)
	if loss, found := strings.CutPrefix(event, "lost "); found {
		c.unreadLockLosses = append(c.unreadLockLosses, loss)
	} else {
		c.unreadEvents = append(c.unreadEvents, event)
	}
	select {
	case c.eventCh <- struct{}{}:
	default:
	}
}

func (d *Driver) appendTranscriptLocked(test, text string) {
	d.transcript = append(d.transcript, transcriptLine{test, time.Now().Format("04:05.000 ") + text})
}

func (d *Driver) transcriptByTestName(test string) (lines []string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, line := range d.transcript {
		if line.testName == test {
			lines = append(lines, line.text)
		}
	}
	return lines
}

// LogOutput returns the log output of the driver's clients so far.
func (d *Driver) LogOutput() string { return strings.Join(d.transcriptByTestName(""), "\n") }

// PrintOnFailure prints the last calls and events of t, and the end of the log, if t has failed.
func (d *Driver) PrintOnFailure(t testing.TB) {
	t.Helper()
	if !t.Failed() {
		return
	}
	tail := func(lines []string, n int) string { return strings.Join(lines[max(0, len(lines)-n):], "\n") }
	t.Logf("%s driver:\n%s\n\n%s", d.Language, tail(d.transcriptByTestName(t.Name()), maxTranscriptLines),
		tail(d.transcriptByTestName(""), maxTranscriptLines/4))
}

// Signal sends a signal to the process.
func (d *Driver) Signal(s syscall.Signal) { d.process.Signal(s) }

// Client is a client object inside a driver. Its methods format a request like fmt.Sprintf.
type Client struct {
	*Driver
	t  testing.TB
	id string
}

// OpenClient creates a client with options such as "ttl=4". The default TTL is long enough that sessions
// never expire during a test.
func (d *Driver) OpenClient(t testing.TB, options string) Client {
	t.Helper()
	open := d.WithoutClient(t).StartCall("open ttl=600 %s", options)
	open.Expect("ok")
	return Client{Driver: d, t: t, id: open.id}
}

// WithoutClient returns a Client for the operations that need no client object.
func (d *Driver) WithoutClient(t testing.TB) Client {
	t.Helper()
	return Client{Driver: d, t: t}
}

// WithTest returns the same client, reporting failures to another test.
func (c Client) WithTest(t testing.TB) Client {
	t.Helper()
	c.t = t
	return c
}

// StartCall sends a request without waiting for it.
func (c Client) StartCall(format string, args ...any) *DriverCall {
	c.mu.Lock()
	defer c.mu.Unlock()
	call := &DriverCall{client: c, id: "#" + strconv.Itoa(len(c.callsByID)+1), eventCh: make(chan struct{}, 1)}
	words := strings.Fields(fmt.Sprintf(format, args...))
	call.request = fmt.Sprintf("%s %s client=%s", call.id, strings.Join(words, " "), c.id)
	c.callsByID[call.id] = call
	c.appendTranscriptLocked(c.t.Name(), "> "+call.request)
	c.process.WriteStdin([]byte(call.request + "\n"))
	return call
}

// MustCall makes a call that must succeed, and returns its result.
func (c Client) MustCall(format string, args ...any) string {
	c.t.Helper()
	return c.StartCall(format, args...).Expect("ok")
}

// MustAcquire makes a call that must acquire its lock.
func (c Client) MustAcquire(format string, args ...any) *DriverCall {
	c.t.Helper()
	return c.StartCall(format, args...).WaitHeld()
}

// DriverCall represents a request to the driver and the events it produces. Only one goroutine at a time may
// wait for those events.
type DriverCall struct {
	// Token and Floor are set by WaitHeld.
	Token, Floor uint64

	client      Client
	id, request string
	eventCh     chan struct{}
	// unreadLockLosses holds lock loss notifications, which can arrive at any time. Both queues are guarded
	// by Driver.mu.
	unreadEvents, unreadLockLosses []string
}

// String returns the ID by which other requests refer to the call.
func (c *DriverCall) String() string { return c.id }

func (c *DriverCall) popEvent(queue *[]string, deadline <-chan time.Time) string {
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
		case <-c.eventCh:
		case <-c.client.process.ExitedCh():
			c.client.t.Fatalf("the driver exited during %q", c.request)
		case <-deadline:
			c.client.t.Fatalf("hang: still waiting for %q after %v", c.request, eventWaitTimeout)
		}
	}
}

// NextEvent waits for the next event, ignoring lock loss notifications.
func (c *DriverCall) NextEvent() string {
	c.client.t.Helper()
	return c.popEvent(&c.unreadEvents, time.After(eventWaitTimeout))
}

// WaitLost waits for a lock loss notification and returns its message.
func (c *DriverCall) WaitLost() string {
	c.client.t.Helper()
	return c.popEvent(&c.unreadLockLosses, time.After(eventWaitTimeout))
}

// Expect requires that the next event's first words match a regular expression. It returns the rest.
func (c *DriverCall) Expect(pattern string) string {
	c.client.t.Helper()
	event := c.NextEvent()
	match := regexp.MustCompile(`^(` + pattern + `)\b`).FindString(event)
	if match == "" {
		c.client.t.Fatalf("%q: got %q, want %q", c.request, event, pattern)
	}
	return strings.TrimSpace(event[len(match):])
}

// SkipToEvent discards events up to and including the given one.
func (c *DriverCall) SkipToEvent(want string) {
	c.client.t.Helper()
	deadline := time.After(eventWaitTimeout)
	for event := ""; event != want; event = c.popEvent(&c.unreadEvents, deadline) {
		require.False(c.client.t, strings.HasPrefix(event, "error "), "%q: got %q, want %q", c.request, event, want)
	}
}

// IsPending reports whether the call has no unread event.
func (c *DriverCall) IsPending() bool {
	c.client.mu.Lock()
	defer c.client.mu.Unlock()
	return len(c.unreadEvents) == 0
}

// RequirePending requires that the call has no unread event.
func (c *DriverCall) RequirePending() {
	c.client.t.Helper()
	c.client.mu.Lock()
	defer c.client.mu.Unlock()
	require.Empty(c.client.t, c.unreadEvents, "%q should still be waiting", c.request)
}

// WaitHeld waits until the call has acquired its lock, and sets Token and Floor.
func (c *DriverCall) WaitHeld() *DriverCall {
	c.client.t.Helper()
	_, err := fmt.Sscan(c.Expect("held"), &c.Token, &c.Floor)
	require.NoError(c.client.t, err)
	return c
}

// StartFollowUpCall starts an operation on this call, such as "cancel".
func (c *DriverCall) StartFollowUpCall(request string) *DriverCall {
	return c.client.StartCall("%s call=%s", request, c)
}

// Release exits the critical section and asserts that the call succeeds.
func (c *DriverCall) Release() {
	c.client.t.Helper()
	c.StartFollowUpCall("release")
	c.Expect("ok")
}

// ReleaseExpectingLoss exits the critical section and asserts that the call reports a lost lock.
func (c *DriverCall) ReleaseExpectingLoss() {
	c.client.t.Helper()
	c.StartFollowUpCall("release")
	c.Expect("error LockLost")
}
