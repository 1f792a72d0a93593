package main

import (
	"context"
	"time"
)

// The names of the services.
const (
	lockstepName          = "Lockstep"
	baselineName          = "baseline" // another build of Lockstep
	natsName              = "NATS"
	etcdName              = "etcd"
	redisName             = "Redis"
	zooKeeperName         = "ZooKeeper"
	leaderRedisPortName   = "the leader's Redis port"
	followerRedisPortName = "a follower's Redis port"
)

// lockTTL is the lock TTL for all systems. It matches Lockstep's default.
const lockTTL = 10 * time.Second

type service interface {
	checkReady(ctx context.Context) error
	dial(ctx context.Context) (serviceConn, error)
	serverCPUTime() time.Duration
	stop()
}

type serviceConn interface {
	// newLocker returns a client for the lock at path, with a dedicated session.
	newLocker(ctx context.Context, path string) (locker, error)
	Close() error
}

// locker is a benchmark client that acquires and releases a single lock.
type locker interface {
	acquire(ctx context.Context) error
	release(ctx context.Context) error
	// endSession closes the session. It returns an error if the session was already lost.
	endSession(ctx context.Context) error
}

type serviceSetup struct {
	dir, lockstepdPath, baselinePath, workersDir string
	// roundTripDelay is the delay to add between nodes. If it is zero, they connect directly.
	roundTripDelay time.Duration
}

var serviceStarters = map[string]func(serviceSetup) (service, error){
	lockstepName: startLockstep, etcdName: startEtcd, redisName: startRedis, leaderRedisPortName: startRedisPort,
	zooKeeperName: startZooKeeper, natsName: startNATS, baselineName: startBaseline,
}

type serviceConfig struct {
	Service           string `json:"service"`
	SharedConnections bool   `json:"shared_connections"`
}

var (
	configLockstepShared     = serviceConfig{lockstepName, true}
	configLockstepPerClient  = serviceConfig{lockstepName, false}
	configBaselineShared     = serviceConfig{baselineName, true}
	configBaselinePerClient  = serviceConfig{baselineName, false}
	configZooKeeperShared    = serviceConfig{zooKeeperName, true}
	configZooKeeperPerClient = serviceConfig{zooKeeperName, false}
	configNATSShared         = serviceConfig{natsName, true}
	configNATSPerClient      = serviceConfig{natsName, false}
	configEtcdShared         = serviceConfig{etcdName, true}
	configEtcdPerClient      = serviceConfig{etcdName, false}
	configRedisPerClient     = serviceConfig{redisName, false}
	configLeaderRedisPort    = serviceConfig{leaderRedisPortName, false}
	configFollowerRedisPort  = serviceConfig{followerRedisPortName, false}
)

// comparedConfigs holds the columns of the tables and the lines of the chart.
var comparedConfigs = []serviceConfig{
	configLockstepShared, configLockstepPerClient, configBaselineShared, configBaselinePerClient,
	configZooKeeperShared, configZooKeeperPerClient, configNATSShared, configNATSPerClient, configEtcdShared, configRedisPerClient,
}

func (c serviceConfig) String() string { return c.Service + ", " + c.connectionMode() }

func (c serviceConfig) connectionMode() string {
	if c.SharedConnections {
		return "shared connections"
	}
	return "separate connections"
}
