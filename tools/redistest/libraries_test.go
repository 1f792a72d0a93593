package redistest

import (
	"bufio"
	"errors"
	"fmt"
	"net"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/bsm/redislock"
	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/logging"
	"github.com/stretchr/testify/require"

	"lockstep/e2e/harness"
)

// libraryLock is one worker's lock. The two workers that share a counter use separate clients.
type libraryLock struct {
	// tryAcquire tries to acquire the lock once. Contention is not an error.
	tryAcquire func() (bool, error)
	release    func() error
}

type lockFactory func(key string, ttl time.Duration) libraryLock

type lockLibrary struct {
	name  string
	start func(*testing.T) lockFactory
}

// librariesForAddress returns libraries configured with a single address and default settings.
func librariesForAddress(address string) []lockLibrary {
	return []lockLibrary{
		{"redis-py", subprocessLibrary("python3", "locks.py", "redis://"+address)},
		{"redlock", subprocessLibrary("node", "locks.mjs", "redis://"+address)},
		{"redislock", func(t *testing.T) lockFactory {
			return startRedislock(t, func() *redis.Client { return newGoRedisClient(t, address) })
		}},
		{"redsync", func(t *testing.T) lockFactory { return startRedsync(t, address) }},
	}
}

func init() { logging.Disable() } // go-redis would report each broken connection

func newGoRedisClient(t *testing.T, address string) *redis.Client {
	c := redis.NewClient(&redis.Options{Addr: address})
	t.Cleanup(func() { c.Close() })
	return c
}

func startRedislock(t *testing.T, newClient func() *redis.Client) lockFactory {
	return func(key string, ttl time.Duration) libraryLock {
		c := newClient()
		var held *redislock.Lock
		tryAcquire := func() (_ bool, err error) {
			held, err = redislock.Obtain(t.Context(), c, key, ttl, nil)
			if errors.Is(err, redislock.ErrNotObtained) {
				return false, nil
			}
			return err == nil, err
		}
		return libraryLock{tryAcquire: tryAcquire, release: func() error { return held.Release(t.Context()) }}
	}
}

func startRedsync(t *testing.T, address string) lockFactory {
	return func(key string, ttl time.Duration) libraryLock {
		// The default timeout is 5% of the TTL, which is too short for these locks on a busy machine.
		m := redsync.New(goredis.NewPool(newGoRedisClient(t, address))).NewMutex(key, redsync.WithExpiry(ttl), redsync.WithTimeoutFactor(0.5))
		tryAcquire := func() (bool, error) {
			err := m.TryLock()
			if _, heldByOther := errors.AsType[*redsync.ErrTaken](err); heldByOther {
				return false, nil
			}
			return err == nil, err
		}
		return libraryLock{tryAcquire: tryAcquire, release: func() error { _, err := m.Unlock(); return err }}
	}
}

// subprocessLibrary drives a non-Go library in a subprocess, which prints its port and manages one lock per
// connection. It responds to "take KEY MILLISECONDS" and "free" with "yes", "no" or an error.
func subprocessLibrary(interpreter string, args ...string) func(*testing.T) lockFactory {
	return func(t *testing.T) lockFactory {
		port := startDriver(t, interpreter, args...)
		return func(key string, ttl time.Duration) libraryLock {
			conn := dialDriver(t, port)
			send := func(words ...any) (bool, error) {
				response := conn.send(words...)
				if response != "yes" && response != "no" {
					return false, errors.New(response)
				}
				return response == "yes", nil
			}
			return libraryLock{
				tryAcquire: func() (bool, error) { return send("take", key, ttl.Milliseconds()) },
				release:    func() error { _, err := send("free"); return err },
			}
		}
	}
}

func startDriver(t *testing.T, interpreter string, args ...string) (port string) {
	t.Helper()
	command := harness.Command{Path: mustFindBinary(t, interpreter), Args: args}
	return harness.StartProcess(t, command).WaitLineWithPrefix(t, "port ")
}

// driverConn controls one lock in a subprocess.
type driverConn struct {
	conn      net.Conn
	responses *bufio.Reader
}

func dialDriver(t *testing.T, port string) driverConn {
	t.Helper()
	conn, err := net.Dial("tcp", "127.0.0.1:"+port)
	require.NoError(t, err)
	t.Cleanup(func() { conn.Close() })
	return driverConn{conn: conn, responses: bufio.NewReader(conn)}
}

// send returns "yes", "no" or an error message.
func (c driverConn) send(words ...any) string {
	fmt.Fprintln(c.conn, words...) // if this fails, so does the read
	response, err := c.responses.ReadString('\n')
	if err != nil {
		return err.Error()
	}
	return strings.TrimSpace(response)
}

func mustFindBinary(t *testing.T, name string) string {
	t.Helper()
	path, err := exec.LookPath(name)
	require.NoError(t, err, "install it, as `.ci/install nightly` does")
	return path
}
