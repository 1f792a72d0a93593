//go:build unix

package dev

import (
	"fmt"
	"net"
	"net/netip"

	"lockstep/internal/localcluster"
)

// openRedis enables the Redis listener on every node. It passes flags instead of editing the
// configuration files, so the setting does not persist across restarts.
func (c *cluster) openRedis(cfg Config) error {
	first := cfg.Redis
	for _, s := range c.sites() {
		if err := s.layout.AssignRedisAddresses(s.plan, first); err != nil {
			return err
		}
		if first.Port() != 0 {
			first = netip.AddrPortFrom(first.Addr(), first.Port()+portStep)
		}
	}
	if !cfg.RedisLogin {
		c.anonymous = localcluster.ClientPrincipal
	}
	for i, node := range c.children {
		node.args = append(node.args, localcluster.RedisFlags(c.members()[i].Redis, c.anonymous)...)
	}
	return nil
}

// tryRedis returns the Redis examples for the banner, or "" if Redis is disabled. The where argument
// contains the CLI flags that select this cluster.
func (c *cluster) tryRedis(lockstep, where string) (lines string) {
	if len(c.plan.Members) == 0 || c.plan.Members[0].Redis == "" {
		return ""
	}
	if c.anonymous == "" {
		lines = fmt.Sprintf("  export REDISCLI_AUTH=$(%s passwords issue worker%s)\n", lockstep, where)
	}
	host, port, _ := net.SplitHostPort(c.advertised(c.plan.Members[0].Redis))
	return lines + fmt.Sprintf("  redis-cli -h %s -p %s SET demo secret NX PX 30000\n", host, port)
}
