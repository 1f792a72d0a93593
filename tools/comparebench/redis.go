package main

import (
	"context"
	"errors"
	"net"
	"os/exec"
	"time"

	"github.com/bsm/redislock"
	"github.com/redis/go-redis/v9"
)

const redisServerBinary = "redis-server"

// redisServer is a single Redis server that fsyncs every write, with TLS, snapshots and AOF rewrites disabled.
// Clients use bsm/redislock, because Redsync needs about 17% more total CPU per acquire/release cycle.
type redisServer struct {
	childProcesses
	address      string
	usagePattern lockUsagePattern
}

func (s *redisServer) setLockPattern(h lockUsagePattern) { s.usagePattern = h }

func checkRedisInstalled() error {
	if _, err := exec.LookPath(redisServerBinary); err != nil {
		return errors.New(redisServerBinary +
			" is not in PATH: install it (on Debian: apt install redis-server), or leave redis out of --services")
	}
	return nil
}

func startRedis(setup serviceSetup) (service, error) {
	free, err := freeAddresses(1)
	if err != nil {
		return nil, err
	}
	s := &redisServer{address: free[0]}
	host, port, _ := net.SplitHostPort(s.address)
	return s, s.start(setup.dir, "redis", redisServerBinary, "--bind", host, "--port", port, "--dir", setup.dir,
		"--appendonly", "yes", "--appendfsync", "always", "--save", "", "--auto-aof-rewrite-percentage", "0")
}

func (s *redisServer) checkReady(ctx context.Context) error {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", s.address)
	if err != nil {
		return err
	}
	return conn.Close()
}

func (s *redisServer) dial(ctx context.Context) (serviceConn, error) {
	c := redis.NewClient(&redis.Options{Addr: s.address, PoolSize: 1})
	if err := c.Ping(ctx).Err(); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return redisConnection{c, s.usagePattern}, nil
}

type redisConnection struct {
	*redis.Client
	lockUsagePattern
}

func (c redisConnection) newLocker(_ context.Context, path string) (locker, error) {
	return &redisLocker{client: redislock.New(c.Client), key: path, lockUsagePattern: c.lockUsagePattern}, nil
}

type redisLocker struct {
	lockUsagePattern
	client   *redislock.Client
	key      string
	heldLock *redislock.Lock
}

func (l *redisLocker) acquire(ctx context.Context) (err error) {
	for ; ; time.Sleep(l.retryDelay) {
		l.heldLock, err = l.client.Obtain(ctx, l.key, lockTTL, nil)
		if !errors.Is(err, redislock.ErrNotObtained) {
			return err
		}
	}
}

func (l *redisLocker) release(ctx context.Context) error {
	time.Sleep(l.holdTime)
	defer time.Sleep(l.delayAfterRelease)
	return l.heldLock.Release(ctx)
}

// endSession does nothing, because Redis has no sessions.
func (*redisLocker) endSession(context.Context) error { return nil }
