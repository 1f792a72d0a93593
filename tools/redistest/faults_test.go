package redistest

import (
	"syscall"
	"testing"
	"time"
)

// lag is how long replication is paused before one of the faults.
const lag = 500 * time.Millisecond

// fault is a failure injected into the leader (the Redis master) or a follower.
type fault struct {
	name     string
	follower bool
	begin    func(t *testing.T, c *cluster, victim *server) (heal func())
}

var faults = []fault{
	{name: "leader killed", begin: kill},
	{name: "leader frozen", begin: freeze},
	{name: "leader partitioned", begin: cutOff},
	{name: "leader killed after " + lag.String() + " without replication", begin: killWithLag},
	{name: "follower killed", follower: true, begin: kill},
}

func kill(t *testing.T, _ *cluster, victim *server) func() {
	victim.process.Kill(t)
	return victim.restart
}

func freeze(t *testing.T, _ *cluster, victim *server) func() {
	victim.process.Signal(t, syscall.SIGSTOP)
	return func() { victim.process.Signal(t, syscall.SIGCONT) }
}

// cutOff partitions a server from the other servers and Sentinels, but not from the load balancer.
func cutOff(_ *testing.T, c *cluster, victim *server) func() {
	between(victim, append(c.names(), sentinels), c.relay.CutLink)
	return func() { between(victim, append(c.names(), sentinels), c.relay.RestoreLink) }
}

func killWithLag(t *testing.T, c *cluster, victim *server) func() {
	between(victim, c.names(), c.relay.CutLink)
	time.Sleep(lag)
	restart := kill(t, c, victim)
	return func() {
		between(victim, c.names(), c.relay.RestoreLink)
		restart()
	}
}

// between applies change to the links between s and others, in both directions.
func between(s *server, others []string, change func(from, to string)) {
	for _, other := range others {
		change(s.name, other)
		change(other, s.name)
	}
}
