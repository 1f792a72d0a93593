package main

import (
	"context"
	"errors"
	"path/filepath"

	"lockstep/client"
)

// lockstepCluster is a cluster of three nodes as `lockstepd dev` starts it, with mutual TLS and syncs. Its clients have the
// default options, and find the leader themselves.
type lockstepCluster struct {
	processes
	data string
}

func startLockstep(dir string, o options) (service, error) {
	c := &lockstepCluster{data: filepath.Join(dir, "lockstep")}
	return c, c.start(dir, "lockstep", o.lockstepd, "dev", "--data", c.data)
}

func (c *lockstepCluster) ready(ctx context.Context) error {
	conn, err := c.dial(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	l, err := conn.open(ctx, "/ready")
	if err != nil {
		return err
	}
	return l.end(ctx)
}

func (c *lockstepCluster) dial(ctx context.Context) (connection, error) {
	opened, err := client.Open(ctx, client.WithDataDir(c.data))
	if err != nil {
		return nil, err
	}
	return lockstepConnection{opened}, nil
}

type lockstepConnection struct{ *client.Client }

func (c lockstepConnection) open(ctx context.Context, path string) (locker, error) {
	session, err := c.NewSession(ctx, client.WithTTL(ttl))
	if err != nil {
		return nil, err
	}
	return &lockstepLocker{session: session, lock: session.Lock(path)}, nil
}

type lockstepLocker struct {
	session *client.Session
	lock    *client.Lock
	grant   *client.Grant
}

func (l *lockstepLocker) acquire(ctx context.Context) (err error) {
	l.grant, err = l.lock.Acquire(ctx)
	return err
}

func (l *lockstepLocker) release(ctx context.Context) error { return l.grant.Release(ctx) }

func (l *lockstepLocker) end(ctx context.Context) error {
	return errors.Join(context.Cause(l.session.Context()), l.session.End(ctx))
}
