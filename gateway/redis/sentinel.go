package redis

import (
	"errors"
	"net"
	"strconv"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// Every node accepts writes, so each node reports itself as the master. An unavailable node returns
// LOADING, which makes the client try the next Sentinel. Safety does not depend on these responses.

// masterName is the name that SENTINEL MASTERS lists. The other subcommands accept any name.
const masterName = "mymaster"

// sentinel implements SENTINEL, with the subcommands that clients use for discovery.
func (c *conn) sentinel(args []string) {
	if err := c.respondAsSentinel(args); err != nil {
		c.out.reply(failure(err))
	}
}

// respondAsSentinel writes a reply, or returns an error.
func (c *conn) respondAsSentinel(args []string) error {
	cfg := &c.server.cfg
	subcommand := option(args[1], "get-master-addr-by-name", "master", "masters", "sentinels", "replicas", "slaves")
	switch {
	case subcommand == "" || cfg.Address == "":
		return errUnknown(classUnknownSubcommand, "subcommand", args[1])
	case subcommand == "masters" && len(args) != 2, subcommand != "masters" && len(args) != 3:
		return errArity("sentinel|" + subcommand)
	case subcommand == "sentinels":
		c.out.records(cfg.otherSentinels()...)
		return nil
	case subcommand == "replicas", subcommand == "slaves":
		c.out.records()
		return nil
	}
	if err := c.checkServing(); err != nil {
		return err
	}
	switch subcommand {
	case "masters":
		c.out.records(cfg.master(masterName))
	case "master":
		c.out.pairs(cfg.master(args[2][:min(len(args[2]), maxName)])...)
	default:
		host, port, _ := net.SplitHostPort(cfg.Address)
		c.out.reply(array(bulk(host), bulk(port)))
	}
	return nil
}

// checkServing performs a linearizable read to verify that this node can reach a leader with a quorum
// and that its cluster owns the keys. Like other commands, it waits if an election is in progress.
func (c *conn) checkServing() error {
	_, err := c.listLocks(&lockstepv1.ListLocks{Prefix: namespace, Limit: 1})
	if _, limited := errors.AsType[*limitError](err); !limited && !errors.Is(err, errNoPerm) {
		return err
	}
	// The error is specific to the principal, so other nodes would return it too.
	if c.server.node.CheckReadiness() != nil {
		return errOutage
	}
	return nil
}

func (cfg *Config) master(name string) []reply {
	others := strconv.Itoa(len(cfg.otherSentinels()))
	more := bulks("role-reported", "master", "config-epoch", "0", "num-slaves", "0", "num-other-sentinels", others)
	return append(describeInstance(name, cfg.Address, "master"), more...)
}

func (cfg *Config) otherSentinels() (all [][]reply) {
	for _, address := range cfg.Sentinels {
		if address != cfg.Address {
			all = append(all, describeInstance(address, address, "sentinel"))
		}
	}
	return all
}

func describeInstance(name, address, flags string) []reply {
	host, port, _ := net.SplitHostPort(address)
	return bulks("name", name, "ip", host, "port", port, "flags", flags)
}

// role implements ROLE, which clients use to verify the address returned by a Sentinel.
func (*conn) role([]string) (reply, error) { return array(bulk("master"), integer(0), array()), nil }
