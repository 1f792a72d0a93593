package main

import (
	"context"
	"time"
)

// The names of the services.
const (
	lockstepName = "Lockstep"
	etcdName     = "etcd"
	redisName    = "Redis"
	leaderName   = "the leader's Redis port"
	followerName = "a follower's Redis port"
)

// ttl is the lock TTL for all systems. It matches Lockstep's default.
const ttl = 10 * time.Second

// service is a running lock service.
type service interface {
	// ready returns nil once the service is ready to accept requests.
	ready(ctx context.Context) error
	dial(ctx context.Context) (connection, error)
	// computed returns the total CPU time used by the servers.
	computed() time.Duration
	stop()
}

// connection is one connection to a service.
type connection interface {
	// open returns a client for the lock at path, with a dedicated session.
	open(ctx context.Context, path string) (locker, error)
	Close() error
}

// locker is a benchmark client that acquires and releases a single lock.
type locker interface {
	acquire(ctx context.Context) error
	release(ctx context.Context) error
	// end closes the session. It returns an error if the session was already lost.
	end(ctx context.Context) error
}

// serviceSetup describes how to start a service.
type serviceSetup struct {
	// dir is the directory for the service's files, and lockstepd is the path of the Lockstep server.
	dir, lockstepd string
	// roundTrip is the delay to add between nodes. If it is zero, they connect directly.
	roundTrip time.Duration
}

// starters maps service names to start functions.
var starters = map[string]func(serviceSetup) (service, error){
	lockstepName: startLockstep, etcdName: startEtcd, redisName: startRedis, leaderName: startPort,
}

// column identifies a service and connection mode.
type column struct {
	Service string `json:"service"`
	// SharedConnections is true if clients share connections.
	SharedConnections bool `json:"shared_connections"`
}

var (
	lockstepShared = column{lockstepName, true}
	lockstepEach   = column{lockstepName, false}
	etcdShared     = column{etcdName, true}
	etcdEach       = column{etcdName, false}
	redisEach      = column{redisName, false}
	leaderPort     = column{leaderName, false}
	followerPort   = column{followerName, false}
)

func (c column) String() string { return c.Service + ", " + c.way() }

func (c column) way() string {
	if c.SharedConnections {
		return "shared connections"
	}
	return "separate connections"
}
