//go:build unix

package e2e

import (
	"bytes"
	"encoding/binary"
	"io"
	"net"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/e2e/harness"
)

// sqlBreakpoint is a PostgreSQL proxy that pauses a client at a given step. Each statement has a
// "before STATEMENT" step, which delays the request. Statements that end a transaction also have an
// "after STATEMENT" step, which delays the response.
//
// If a paused client dies, the server is not notified. This simulates a machine crash.
type sqlBreakpoint struct {
	// shouldStop is called with each step and its zero-based index until it returns true.
	shouldStop func(n int, step string) bool
	// resumeCh is closed to resume the client. respondedCh is closed once the server has processed the
	// statement.
	resumeCh, respondedCh chan struct{}

	mu     sync.Mutex
	steps  []string
	wasHit bool
}

var transactionEndPattern = regexp.MustCompile("COMMIT|ROLLBACK|PREPARE")

// breakAtStep stops at the given step. If number is -1, it only records the steps.
func breakAtStep(number int) *sqlBreakpoint {
	return &sqlBreakpoint{
		shouldStop: func(n int, _ string) bool { return n == number },
		resumeCh:   make(chan struct{}), respondedCh: make(chan struct{}),
	}
}

func breakAtPattern(pattern string) *sqlBreakpoint {
	b, re := breakAtStep(-1), regexp.MustCompile(pattern)
	b.shouldStop = func(_ int, step string) bool { return re.MatchString(step) }
	return b
}

// startProxy returns a connection URL that reaches the schema through the proxy. If b is nil, the URL
// connects directly to the database.
func (b *sqlBreakpoint) startProxy(t *testing.T, s sqlSchema) string {
	t.Helper()
	address := "127.0.0.1:" + s.server.port
	if b == nil {
		return s.connectionURL(address)
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { listener.Close() })
	go func() {
		for {
			program, err := listener.Accept()
			if err != nil {
				return
			}
			go b.proxyConn(program, address, t.Context().Done())
		}
	}()
	return s.connectionURL(listener.Addr().String()) + "&binary_parameters=yes" // one round trip for each statement
}

func (b *sqlBreakpoint) awaitHit(t *testing.T, p *harness.Process) {
	t.Helper()
	harness.Eventually(t, "the breakpoint", func() bool {
		require.False(t, p.Exited(), "the program ended before the breakpoint: %s", p.Output())
		b.mu.Lock()
		defer b.mu.Unlock()
		return b.wasHit
	})
}

// resume delivers the message in transit, even if the program is dead, and waits for the server.
func (b *sqlBreakpoint) resume() {
	close(b.resumeCh)
	<-b.respondedCh
}

func (b *sqlBreakpoint) recordedSteps() []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Clone(b.steps)
}

// recordStep records a step. If the step is the breakpoint, it blocks until resumed and returns true.
func (b *sqlBreakpoint) recordStep(step string, testDone <-chan struct{}) bool {
	b.mu.Lock()
	stop := !b.wasHit && b.shouldStop(len(b.steps), step)
	b.wasHit = b.wasHit || stop
	b.steps = append(b.steps, step)
	b.mu.Unlock()
	if stop {
		select {
		case <-b.resumeCh:
		case <-testDone:
		}
	}
	return stop
}

func (b *sqlBreakpoint) proxyConn(program net.Conn, address string, testDone <-chan struct{}) {
	defer program.Close()
	server, err := net.Dial("tcp", address)
	if err != nil {
		return
	}
	defer server.Close()
	// The startup message has no type byte, so prepend one.
	request, err := readPostgreSQLMessages(io.MultiReader(strings.NewReader("0"), program), "0")
	if err != nil {
		return
	}
	request = request[1:]
	for err == nil {
		statement := parseSQLStatement(request)
		held := statement != "" && b.recordStep("before "+statement, testDone)
		server.Write(request)
		response, closed := readPostgreSQLMessages(server, "Z") // ReadyForQuery
		if transactionEndPattern.MatchString(statement) {
			held = b.recordStep("after "+statement, testDone) || held
		}
		if held {
			close(b.respondedCh)
		}
		program.Write(response)
		if closed != nil {
			return
		}
		request, err = readPostgreSQLMessages(program, "QS") // Query or Sync
	}
}

// readPostgreSQLMessages reads messages up to one of the given types. A message has a type, a
// length that includes itself, and a body:
// https://www.postgresql.org/docs/15/protocol-message-formats.html.
func readPostgreSQLMessages(r io.Reader, lastTypes string) ([]byte, error) {
	var all bytes.Buffer
	for {
		var header [5]byte
		if _, err := io.ReadFull(r, header[:]); err != nil {
			return all.Bytes(), err
		}
		all.Write(header[:])
		_, err := io.CopyN(&all, r, int64(binary.BigEndian.Uint32(header[1:]))-4)
		if err != nil || strings.IndexByte(lastTypes, header[0]) >= 0 {
			return all.Bytes(), err
		}
	}
}

// parseSQLStatement returns the SQL of a request that begins with Query or Parse, and otherwise "".
func parseSQLStatement(request []byte) string {
	fields := strings.Split(string(request[5:]), "\x00")
	switch request[0] {
	case 'Q':
		return fields[0]
	case 'P':
		return fields[1]
	}
	return ""
}
