package redis

import (
	"errors"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// Every node accepts writes, so each node reports itself as the master. An unavailable node returns
// LOADING, which makes the client try the next Sentinel. Safety does not depend on these responses.

// sentinelMasterName is the name that SENTINEL MASTERS lists. The other subcommands accept any name.
const sentinelMasterName = "mymaster"

const (
	switchMasterChannel    = "+switch-master"
	leaderAnnounceInterval = time.Second
)

// cmdSentinel implements SENTINEL, with the subcommands that clients use for discovery.
func (c *conn) cmdSentinel(args []string) {
	if err := c.respondAsSentinel(args); err != nil {
		c.writer.writeReply(errorReply(err))
	}
}

func (c *conn) respondAsSentinel(args []string) error {
	cfg := &c.server.cfg
	subcommand := matchOption(args[1], "get-master-addr-by-name", "master", "masters", "sentinels", "replicas", "slaves")
	switch {
	case subcommand == "" || cfg.AdvertisedAddress == "":
		return errUnknownCommandName(errClassUnknownSubcommand, "subcommand", args[1])
	case subcommand == "masters" && len(args) != 2, subcommand != "masters" && len(args) != 3:
		return errWrongArgCount("sentinel|" + subcommand)
	case subcommand == "sentinels":
		c.writer.writeMapArray(cfg.describeOtherSentinels()...)
		return nil
	case subcommand == "replicas", subcommand == "slaves":
		c.writer.writeMapArray()
		return nil
	}
	if err := c.checkCanServeKeys(); err != nil {
		return err
	}
	switch subcommand {
	case "masters":
		c.writer.writeMapArray(cfg.describeMaster(sentinelMasterName))
	case "master":
		c.writer.writeMap(cfg.describeMaster(args[2][:min(len(args[2]), maxClientNameBytes)])...)
	default:
		host, port, _ := net.SplitHostPort(cfg.AdvertisedAddress)
		c.writer.writeReply(arrayReply(bulkReply(host), bulkReply(port)))
		c.discoveredMasterName = strings.Clone(args[2][:min(len(args[2]), maxClientNameBytes)])
	}
	return nil
}

// announceLeaderUntilInput periodically publishes +switch-master while this node is the leader.
//
// Jedis subscribes on every Sentinel, and leaves a failed master only when one of them publishes another
// address. A node cannot tell which master the client is using, so the leader keeps naming itself, and Jedis
// ignores the repeats. Other libraries reconnect on every message, and do not need one. They subscribe on a
// separate connection, so only a connection that has also asked for the master's address gets messages.
func (c *conn) announceLeaderUntilInput() {
	if c.discoveredMasterName == "" || !slices.Contains(c.subscriptions, subscription{subscriptionKindChannel, switchMasterChannel}) {
		return
	}
	host, port, _ := net.SplitHostPort(c.server.cfg.AdvertisedAddress)
	message := strings.Join([]string{c.discoveredMasterName, host, port, host, port}, " ") // the old address is unknown
	for c.isActive() && !c.reader.awaitInput(c.server.clocks.Mono.After(leaderAnnounceInterval)) {
		if c.server.node.IsLeader() && c.checkCanServeKeys() == nil {
			c.writer.writePush(bulkReply("message"), bulkReply(switchMasterChannel), bulkReply(message))
			c.writer.flush()
		}
		c.closing = c.closing || c.keysHaveMoved()
		c.pipelineErr = nil
	}
}

// checkCanServeKeys performs a linearizable read to verify that this node can reach a leader with a quorum
// and that its cluster owns the keys. Like other commands, it waits if an election is in progress.
func (c *conn) checkCanServeKeys() error {
	_, err := c.listLocks(&lockstepv1.ListLocks{Prefix: redisNamespace, Limit: 1})
	if _, limited := errors.AsType[*limitError](err); !limited && !errors.Is(err, errNoPerm) {
		return err
	}
	// The error is specific to the principal, so other nodes would return it too.
	if c.server.node.CheckReadiness() != nil {
		return errNodeUnavailable
	}
	return nil
}

func (c *Config) describeMaster(name string) []reply {
	others := strconv.Itoa(len(c.describeOtherSentinels()))
	more := bulkReplies("role-reported", "master", "config-epoch", "0", "num-slaves", "0", "num-other-sentinels", others)
	return append(describeInstance(name, c.AdvertisedAddress, "master"), more...)
}

func (c *Config) describeOtherSentinels() (all [][]reply) {
	for _, address := range c.SentinelAddresses {
		if address != c.AdvertisedAddress {
			all = append(all, describeInstance(address, address, "sentinel"))
		}
	}
	return all
}

func describeInstance(name, address, flags string) []reply {
	host, port, _ := net.SplitHostPort(address)
	return bulkReplies("name", name, "ip", host, "port", port, "flags", flags)
}

// cmdRole implements ROLE, which clients use to verify the address returned by a Sentinel.
func (*conn) cmdRole([]string) (reply, error) {
	return arrayReply(bulkReply("master"), intReply(0), arrayReply()), nil
}
