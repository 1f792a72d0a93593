package redis

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// Sentinel clients subscribe to failover events, and some fail if they cannot. An unavailable node closes its
// connections instead of publishing events, so the only messages are those of announceLeaderUntilInput.
// Other channels are rejected so that subscribers don't wait forever.

// sentinelChannelPattern matches Sentinel event channels and patterns. The set is finite, which limits
// subscriptions per connection.
var sentinelChannelPattern = regexp.MustCompile(`^(|[-+]|\[-\+\])(switch-master|[so]down|sentinel|reboot|(slave|replica)(-reconf-done)?)$`)

var (
	errUnsupportedChannel       = fmt.Errorf("%w. %s", errUnsupported("ERR only Sentinel channels are supported"), hintPubSubUnsupported)
	errNotAllowedWhenSubscribed = errors.New(
		"ERR only (P)SUBSCRIBE, (P)UNSUBSCRIBE, PING and QUIT are allowed while the connection has subscriptions")
)

// subscriptionKind distinguishes SUBSCRIBE from PSUBSCRIBE. Its value is the prefix of the command name.
type subscriptionKind string

const subscriptionKindChannel, subscriptionKindPattern subscriptionKind = "", "p"

type subscription struct {
	kind    subscriptionKind
	channel string
}

func subscribeHandler(kind subscriptionKind) func(*conn, []string) {
	return func(c *conn, args []string) {
		if slices.ContainsFunc(args[1:], func(channel string) bool { return !sentinelChannelPattern.MatchString(channel) }) {
			c.writer.writeReply(errorReply(errUnsupportedChannel))
			return
		}
		for _, channel := range args[1:] {
			if !slices.Contains(c.subscriptions, subscription{kind, channel}) {
				c.subscriptions = append(c.subscriptions, subscription{kind, strings.Clone(channel)})
			}
			c.writeSubscriptionAck(kind, "subscribe", bulkReply(channel))
		}
	}
}

func unsubscribeHandler(kind subscriptionKind) func(*conn, []string) {
	return func(c *conn, args []string) {
		channels := args[1:]
		for _, s := range c.subscriptions {
			if len(args) == 1 && s.kind == kind {
				channels = append(channels, s.channel)
			}
		}
		if len(channels) == 0 {
			c.writeSubscriptionAck(kind, "unsubscribe", nullReply)
		}
		for _, channel := range channels {
			c.subscriptions = slices.DeleteFunc(c.subscriptions, func(s subscription) bool { return s == subscription{kind, channel} })
			c.writeSubscriptionAck(kind, "unsubscribe", bulkReply(channel))
		}
	}
}

func (c *conn) writeSubscriptionAck(kind subscriptionKind, verb string, channel reply) {
	c.cpuDebt += cpuCostPerCommand
	c.writer.writePush(bulkReply(string(kind)+verb), channel, intReply(int64(len(c.subscriptions))))
}

// subscriberModeReply handles a regular command sent in RESP2 subscriber mode.
func subscriberModeReply(c commandCall) reply {
	if c.parseErr != nil || !equalFold(c.args[0], "ping") || len(c.args) > 2 {
		return errorReply(errNotAllowedWhenSubscribed)
	}
	return arrayReply(bulkReply("pong"), bulkReply(strings.Join(c.args[1:], "")))
}
