package lua

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/internal/testenv"
)

// TestRecordedRepliesMatchRedis verifies the recorded replies against a real Redis server. To
// record replies for new scripts, use -run TestRecordedRepliesMatchRedis -rewrite.
func TestRecordedRepliesMatchRedis(t *testing.T) {
	conn := startRedis(t)
	in := bufio.NewReader(conn)
	send := func(t *testing.T, args ...string) Reply {
		fmt.Fprintf(conn, "*%d\r\n", len(args))
		for _, arg := range args {
			fmt.Fprintf(conn, "$%d\r\n%s\r\n", len(arg), arg)
		}
		return readReply(t, in)
	}
	send(t, "set", "held", "token")
	forEachTestScript(t, func(t *testing.T, source string) string {
		if loaded := send(t, "script", "load", source); loaded.Kind == KindError {
			return normalizeSyntaxError(loaded.Text)
		}
		return formatReply(send(t, slices.Concat([]string{"eval", source, "2"}, testKeys, testArgs)...))
	})
}

func startRedis(t *testing.T) (conn net.Conn) {
	t.Helper()
	socket := filepath.Join(t.TempDir(), "s")
	server := exec.CommandContext(t.Context(), testenv.FindBinaryOrSkip(t, "redis-server"), "--port",
		"0", "--unixsocket", socket, "--save", "")
	server.Env = []string{"LC_ALL=C"} // string ordering depends on the locale
	require.NoError(t, server.Start())
	t.Cleanup(func() { server.Wait() })
	require.Eventually(t, func() bool {
		conn, _ = net.Dial("unix", socket)
		return conn != nil
	}, time.Minute, 5*time.Millisecond, "redis-server does not listen")
	t.Cleanup(func() { conn.Close() })
	return conn
}

func readReply(t *testing.T, in *bufio.Reader) Reply {
	t.Helper()
	line, err := in.ReadString('\n')
	require.NoError(t, err)
	r := Reply{Kind: ReplyKind(strings.IndexByte("_:$+-*", line[0])), Text: line[1 : len(line)-2]}
	r.Int, _ = strconv.ParseInt(r.Text, 10, 64)
	switch {
	case r.Kind == KindBulk && r.Int < 0:
		return Reply{}
	case r.Kind == KindBulk:
		data := make([]byte, r.Int+2)
		_, err = io.ReadFull(in, data)
		require.NoError(t, err)
		r.Text = string(data[:r.Int])
	case r.Kind == KindArray:
		for range r.Int {
			r.Items = append(r.Items, readReply(t, in))
		}
	}
	return r
}
