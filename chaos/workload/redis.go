package workload

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"

	"lockstep/linearizability/history"
)

// redisClient is a minimal Redis client. It never retries and shares no code with the gateway.
type redisClient struct {
	*clientProcess
	// nodeIndex selects the node for the next command.
	nodeIndex   int
	connsByNode map[string]*redisConn
}

type redisConn struct {
	net.Conn
	reader *bufio.Reader
	redisOptions
}

// redisOptions holds per-connection settings. The zero value matches a new connection.
type redisOptions struct {
	db    int
	resp3 bool
}

type redisReplyError string

func (e redisReplyError) Error() string { return string(e) }

// ensureRedisClient creates the worker's Redis client. It returns false if the target has no Redis ports.
func (w *worker) ensureRedisClient() bool {
	if w.redisClient == nil && w.deps.DialRedis != nil {
		w.redisClient = &redisClient{
			clientProcess: w.clientProcess, nodeIndex: w.randIntN(len(w.nodeNames)), connsByNode: map[string]*redisConn{},
		}
	}
	return w.redisClient != nil
}

// sendPipeline pipelines commands and returns the replies received. It first sets the connection
// name to op. The name appears in each logged request's label, which lets the oracles match log
// entries to the operation.
func (r *redisClient) sendPipeline(ctx context.Context, op uint64, options redisOptions, commands ...[]string) ([]history.RedisReply,
	error,
) {
	node := r.nodeNames[r.nodeIndex%len(r.nodeNames)]
	if r.connsByNode[node] == nil {
		socket, err := r.deps.DialRedis(ctx, node)
		if err != nil {
			return nil, err
		}
		r.connsByNode[node] = &redisConn{Conn: socket, reader: bufio.NewReader(socket)}
	}
	c := r.connsByNode[node]
	setUp := append(c.optionChangeCommands(options), []string{"CLIENT", "SETNAME", strconv.FormatUint(op, 10)})
	stop := context.AfterFunc(ctx, func() { _ = c.Close() })
	replies, err := c.roundTrip(setUp, commands)
	r.monoClock.Now() // blocks while the simulated process is paused
	if !stop() {
		err = errors.Join(err, net.ErrClosed)
	}
	if err != nil {
		r.closeConn(node)
	}
	return replies, err
}

// verifyConnsRespond retries a read on each connection to a healed node until it succeeds or the connection
// closes. r may be nil.
func (r *redisClient) verifyConnsRespond(ctx context.Context) {
	if r == nil || r.deps.IsNodeServing == nil {
		return
	}
	for i, node := range r.nodeNames {
		r.nodeIndex = i
		for r.connsByNode[node] != nil && r.deps.IsNodeServing(node) {
			attemptCtx, cancel := r.withTimeout(ctx, leaseTimeout)
			replies, err := r.sendPipeline(attemptCtx, 0 /* op */, redisOptions{}, []string{"GET", "nothing"})
			cancel()
			if err != nil || replies[0].ErrorMessage() == "" || !r.sleep(ctx, time.Second) {
				break
			}
		}
	}
}

func (r *redisClient) closeConn(node string) {
	if c := r.connsByNode[node]; c != nil {
		_ = c.Close() // best effort
		delete(r.connsByNode, node)
	}
}

// close closes all connections. r may be nil.
func (r *redisClient) close() {
	if r != nil {
		for _, node := range r.nodeNames {
			r.closeConn(node)
		}
	}
}

func (c *redisConn) optionChangeCommands(options redisOptions) (commands [][]string) {
	if options.db != c.db {
		commands = append(commands, []string{"SELECT", itoa(options.db)})
	}
	if options.resp3 && !c.resp3 {
		commands = append(commands, []string{"HELLO", "3"})
	} else if c.resp3 && !options.resp3 {
		commands = append(commands, []string{"HELLO", "2"})
	}
	c.redisOptions = options
	return commands
}

// roundTrip sends setUp followed by commands, and returns the replies to commands. It returns a
// redisReplyError if a setup command fails.
func (c *redisConn) roundTrip(setUp, commands [][]string) (replies []history.RedisReply, err error) {
	var out []byte
	for _, command := range append(setUp, commands...) {
		out = fmt.Appendf(out, "*%d\r\n", len(command))
		for _, word := range command {
			out = fmt.Appendf(out, "$%d\r\n%s\r\n", len(word), word)
		}
	}
	if _, err := c.Write(out); err != nil {
		return nil, err
	}
	for i := range len(setUp) + len(commands) {
		switch reply, err := c.readReply(); {
		case err != nil:
			return replies, err
		case i >= len(setUp):
			replies = append(replies, reply)
		case reply.ErrorMessage() != "":
			return nil, redisReplyError(reply.ErrorMessage())
		}
	}
	return replies, nil
}

// readReply returns the next reply and panics if it is malformed. It assumes that values contain no line breaks.
func (c *redisConn) readReply() (reply history.RedisReply, err error) {
	for linesLeft := 1; linesLeft > 0; linesLeft-- {
		line, err := c.readLine()
		if err != nil {
			return nil, err
		}
		switch n, _ := strconv.Atoi(line[1:]); {
		case c.resp3 && line == "_", !c.resp3 && (line == "$-1" || line == "*-1"):
			line = history.RedisNull
		case line[0] == '$' && n >= 0:
			value, err := c.readLine()
			if err != nil {
				return nil, err
			}
			line = "$" + value[:n]
		case line[0] == '*' && n >= 0:
			linesLeft += n
		case line[0] == '%' && c.resp3:
			linesLeft += 2 * n
		case !strings.Contains("+-:", line[:1]):
			panic(fmt.Sprintf("workload: unexpected Redis reply %q", line))
		}
		reply = append(reply, line)
	}
	return reply, nil
}

func (c *redisConn) readLine() (string, error) {
	line, err := c.reader.ReadString('\n')
	return strings.TrimSuffix(line, "\r\n"), err
}
