//go:build unix

package dev

import (
	"fmt"
	"net"
	"net/netip"

	"lockstep/internal/localcluster"
)

// enableRedis enables the Redis listener on every node. It passes flags instead of editing the
// configuration files, so the setting does not persist across restarts.
func (sup *supervisor) enableRedis(cfg Config) error {
	first := cfg.RedisAddress
	for _, s := range sup.allClusters() {
		if err := s.dirLayout.AssignRedisAddresses(s.topology, first); err != nil {
			return err
		}
		if first.Port() != 0 {
			first = netip.AddrPortFrom(first.Addr(), first.Port()+clusterPortOffset)
		}
	}
	if !cfg.RequireRedisLogin {
		sup.anonymousRedisPrincipal = localcluster.ClientPrincipal
	}
	for i, node := range sup.processes {
		node.args = append(node.args, localcluster.RedisFlags(sup.allMembers()[i].RedisAddress, sup.anonymousRedisPrincipal)...)
	}
	return nil
}

// formatRedisHint returns the Redis examples for the banner, or "" if Redis is disabled. dataFlag
// selects this cluster in the CLI.
func (sup *supervisor) formatRedisHint(lockstep, dataFlag string) (lines string) {
	if len(sup.firstTopology.Members) == 0 || sup.firstTopology.Members[0].RedisAddress == "" {
		return ""
	}
	if sup.anonymousRedisPrincipal == "" {
		lines = fmt.Sprintf("  export REDISCLI_AUTH=$(%s passwords issue worker%s)\n", lockstep, dataFlag)
	}
	host, port, _ := net.SplitHostPort(sup.advertisedAddress(sup.firstTopology.Members[0].RedisAddress))
	return lines + fmt.Sprintf("  redis-cli -h %s -p %s SET demo secret NX PX 30000\n", host, port)
}
