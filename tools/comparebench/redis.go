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

const redisProgram = "redis-server"

// redisServer is a single Redis server that fsyncs every write, with TLS, snapshots and AOF rewrites disabled.
// Clients use bsm/redislock, because Redsync needs about 17% more total CPU per acquire/release cycle.
type redisServer struct {
	processes
	address string
	habit   habit
}

// adopt sets the locking pattern for new clients.
func (s *redisServer) adopt(h habit) { s.habit = h }

func findRedis() error {
	if _, err := exec.LookPath(redisProgram); err != nil {
		return errors.New(redisProgram +
			" is not in PATH: install it (on Debian: apt install redis-server), or leave pairs and redis-port out of --rows")
	}
	return nil
}

func startRedis(with serviceSetup) (service, error) {
	free, err := freeAddresses(1)
	if err != nil {
		return nil, err
	}
	s := &redisServer{address: free[0]}
	host, port, _ := net.SplitHostPort(s.address)
	return s, s.start(with.dir, "redis", redisProgram, "--bind", host, "--port", port, "--dir", with.dir,
		"--appendonly", "yes", "--appendfsync", "always", "--save", "", "--auto-aof-rewrite-percentage", "0")
}

func (s *redisServer) ready(ctx context.Context) error {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", s.address)
	if err != nil {
		return err
	}
	return conn.Close()
}

func (s *redisServer) dial(ctx context.Context) (connection, error) {
	c := redis.NewClient(&redis.Options{Addr: s.address, PoolSize: 1})
	if err := c.Ping(ctx).Err(); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return redisConnection{c, s.habit}, nil
}

type redisConnection struct {
	*redis.Client
	habit
}

func (c redisConnection) open(_ context.Context, path string) (locker, error) {
	return &redisLocker{client: redislock.New(c.Client), key: path, habit: c.habit}, nil
}

type redisLocker struct {
	habit
	client *redislock.Client
	key    string
	held   *redislock.Lock
}

func (l *redisLocker) acquire(ctx context.Context) (err error) {
	for ; ; time.Sleep(l.pause) {
		l.held, err = l.client.Obtain(ctx, l.key, ttl, nil)
		if !errors.Is(err, redislock.ErrNotObtained) {
			return err
		}
	}
}

func (l *redisLocker) release(ctx context.Context) error {
	time.Sleep(l.work)
	defer time.Sleep(l.away)
	return l.held.Release(ctx)
}

// end does nothing, because Redis has no sessions.
func (*redisLocker) end(context.Context) error { return nil }
