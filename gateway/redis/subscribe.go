package redis

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// Sentinel clients subscribe to failover events, and some fail if they cannot. These subscriptions are
// accepted but never receive messages, because an unavailable node closes its connections instead.
// Other channels are rejected so that subscribers don't wait forever.

// sentinelChannel matches Sentinel event channels and patterns. The set is finite, which limits
// subscriptions per connection.
var sentinelChannel = regexp.MustCompile(`^(|[-+]|\[-\+\])(switch-master|[so]down|sentinel|reboot|(slave|replica)(-reconf-done)?)$`)

var (
	errChannel    = fmt.Errorf("%w. %s", errUnsupported("ERR only Sentinel channels are supported"), messagesHint)
	errSubscribed = errors.New("ERR only (P)SUBSCRIBE, (P)UNSUBSCRIBE, PING and QUIT are allowed while the connection has subscriptions")
)

// subscriptionKind distinguishes SUBSCRIBE from PSUBSCRIBE. Its value is the prefix of the command name.
type subscriptionKind string

const byName, byPattern subscriptionKind = "", "p"

type subscription struct {
	kind    subscriptionKind
	channel string
}

// subscribe returns the handler for SUBSCRIBE or PSUBSCRIBE.
func subscribe(kind subscriptionKind) func(*conn, []string) {
	return func(c *conn, args []string) {
		if slices.ContainsFunc(args[1:], func(channel string) bool { return !sentinelChannel.MatchString(channel) }) {
			c.out.reply(failure(errChannel))
			return
		}
		for _, channel := range args[1:] {
			if !slices.Contains(c.subscriptions, subscription{kind, channel}) {
				c.subscriptions = append(c.subscriptions, subscription{kind, strings.Clone(channel)})
			}
			c.confirm(kind, "subscribe", bulk(channel))
		}
	}
}

// unsubscribe returns the handler for UNSUBSCRIBE or PUNSUBSCRIBE.
func unsubscribe(kind subscriptionKind) func(*conn, []string) {
	return func(c *conn, args []string) {
		channels := args[1:]
		for _, s := range c.subscriptions {
			if len(args) == 1 && s.kind == kind {
				channels = append(channels, s.channel)
			}
		}
		if len(channels) == 0 {
			c.confirm(kind, "unsubscribe", null)
		}
		for _, channel := range channels {
			c.subscriptions = slices.DeleteFunc(c.subscriptions, func(s subscription) bool { return s == subscription{kind, channel} })
			c.confirm(kind, "unsubscribe", bulk(channel))
		}
	}
}

func (c *conn) confirm(kind subscriptionKind, verb string, channel reply) {
	c.work += costPerCommand
	c.out.push(bulk(string(kind)+verb), channel, integer(int64(len(c.subscriptions))))
}

// replyToSubscriber handles a regular command sent in RESP2 subscriber mode.
func replyToSubscriber(c call) reply {
	if c.invalid != nil || !is(c.args[0], "ping") || len(c.args) > 2 {
		return failure(errSubscribed)
	}
	return array(bulk("pong"), bulk(strings.Join(c.args[1:], "")))
}
