//go:build unix

package dev

import (
	"fmt"
	"net"
	"net/netip"

	"lockstep/internal/localcluster"
)

// openRedis gives each node a Redis port. It uses flags and not the nodes' files, so that the next start has none unless it asks.
func (c *cluster) openRedis(cfg Config) error {
	first := cfg.Redis
	for _, s := range c.sites() {
		if err := s.layout.PickRedis(s.plan, first); err != nil {
			return err
		}
		if first.Port() != 0 {
			first = netip.AddrPortFrom(first.Addr(), first.Port()+portStep)
		}
	}
	if !cfg.RedisLogin {
		c.anonymous = localcluster.Principal
	}
	for i, node := range c.children {
		node.args = append(node.args, localcluster.RedisFlags(c.members()[i].Redis, c.anonymous)...)
	}
	return nil
}

// tryRedis returns the banner's lines for the Redis port, if there is one. where has the flags that lead lockstep to this cluster.
func (c *cluster) tryRedis(lockstep, where string) (lines string) {
	if len(c.plan.Members) == 0 || c.plan.Members[0].Redis == "" {
		return ""
	}
	if c.anonymous == "" {
		lines = fmt.Sprintf("  export REDISCLI_AUTH=$(%s passwords issue worker%s)\n", lockstep, where)
	}
	host, port, _ := net.SplitHostPort(c.plan.Members[0].Redis)
	return lines + fmt.Sprintf("  redis-cli -h %s -p %s SET demo secret NX PX 30000\n", host, port)
}
