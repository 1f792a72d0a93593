package redistest

import (
	"syscall"
	"testing"
	"time"
)

// replicationLag is how long replication is paused before one of the faults.
const replicationLag = 500 * time.Millisecond

// serverFault is a failure injected into the leader (the Redis master) or a follower.
type serverFault struct {
	name            string
	targetsFollower bool
	inject          func(t *testing.T, c *serviceCluster, victim *clusterServer) (heal func())
}

var serverFaults = []serverFault{
	{name: "leader killed", inject: killServer},
	{name: "leader frozen", inject: freezeServer},
	{name: "leader partitioned", inject: partitionServer},
	{name: "leader killed after " + replicationLag.String() + " without replication", inject: killWithReplicationLag},
	{name: "follower killed", targetsFollower: true, inject: killServer},
}

func killServer(t *testing.T, _ *serviceCluster, victim *clusterServer) func() {
	victim.process.Kill(t)
	return victim.restart
}

func freezeServer(t *testing.T, _ *serviceCluster, victim *clusterServer) func() {
	victim.process.Signal(t, syscall.SIGSTOP)
	return func() { victim.process.Signal(t, syscall.SIGCONT) }
}

// partitionServer partitions a server from the other servers and Sentinels, but not from the load balancer.
func partitionServer(_ *testing.T, c *serviceCluster, victim *clusterServer) func() {
	forEachLink(victim, append(c.serverNames(), sentinelRelayName), c.relay.CutLink)
	return func() { forEachLink(victim, append(c.serverNames(), sentinelRelayName), c.relay.RestoreLink) }
}

func killWithReplicationLag(t *testing.T, c *serviceCluster, victim *clusterServer) func() {
	forEachLink(victim, c.serverNames(), c.relay.CutLink)
	time.Sleep(replicationLag)
	restart := killServer(t, c, victim)
	return func() {
		forEachLink(victim, c.serverNames(), c.relay.RestoreLink)
		restart()
	}
}

// forEachLink applies change to the links between s and others, in both directions.
func forEachLink(s *clusterServer, others []string, change func(from, to string)) {
	for _, other := range others {
		change(s.name, other)
		change(other, s.name)
	}
}
