package main

import (
	"context"
	"errors"
	"strings"

	"lockstep/client"
	"lockstep/client/barrier"
	"lockstep/client/members"
)

// runCoordination runs the operations on groups and barriers.
func (c *testRequest) runCoordination(ctx context.Context, cl *client.Client) (any, error) {
	path := c.lockPaths[0]
	limited, cancel := c.withWaitLimit(ctx)
	defer cancel()
	switch c.op {
	case "join":
		return "", c.runJoin(ctx, cl)
	case "members":
		all, err := members.List(ctx, cl, path)
		return formatMembers(all), err
	case "group":
		return "", c.runGroupWatch(ctx, cl)
	case "freeze":
		return "", members.Freeze(ctx, cl, path, func(ctx context.Context, g *client.Grant, all []members.Member) error {
			c.emitEvent("members", formatMembers(all))
			return c.runWithGrant(ctx, g)
		}, c.lockOptions()...)
	case "gate-close":
		return "", barrier.NewGate(path).Close(ctx, cl)
	case "gate-open":
		return "", barrier.NewGate(path).Open(ctx, cl)
	case "gate-wait":
		return "", barrier.NewGate(path).Wait(limited, cl)
	case "barrier":
		participant, err := barrier.NewDouble(path, c.intArg("count")).Enter(limited, cl, nil /* session */)
		if err != nil {
			return "", err
		}
		return "", errors.Join(c.runWithGrant(participant.Grant().Context(), participant.Grant()), participant.Leave(ctx))
	}
	return "", errors.ErrUnsupported
}

func (c *testRequest) runJoin(ctx context.Context, cl *client.Client) error {
	isAway := false
	options := requestedOptions(c, map[string]members.Option{
		"strict": members.Strict(),
		"wait":   members.WithWait(c.durationArg("wait")),
		"status": members.OnStatus(func(err error) {
			if isAway != (err != nil) {
				isAway = !isAway
				c.emitEvent(map[bool]string{true: "away", false: "back"}[isAway])
			}
		}),
	})
	me, err := members.Join(ctx, cl, c.lockPaths[0], c.args["name"], []byte(c.args["data"]), options...)
	if err != nil {
		return err
	}
	c.membership = me
	c.emitEvent("held", uint64(me.Grant().Token()), 0)
	select {
	case <-me.Context().Done():
		c.emitEvent("lost", context.Cause(me.Context()))
		<-c.releaseCh
	case <-c.releaseCh:
	}
	return me.Leave(context.WithoutCancel(ctx))
}

func membershipError(me *members.Membership) error {
	if cause := context.Cause(me.Context()); cause != nil {
		return errors.Join(client.ErrLost, cause)
	}
	return nil
}

func (c *testRequest) runGroupWatch(ctx context.Context, cl *client.Client) error {
	for view, err := range members.Watch(ctx, cl, c.lockPaths[0]) {
		if err != nil {
			return err
		}
		words := []any{"view", view.Len()}
		for i, changed := range [][]members.Member{view.Joined, view.Updated, view.Left} {
			for _, m := range changed {
				words = append(words, "+~-"[i:i+1]+m.Name)
			}
		}
		if !c.hasArg("brief") {
			words = append(words, formatMembers(view.Members()))
		}
		c.emitEvent(words...)
	}
	return ctx.Err()
}

func formatMembers(all []members.Member) string {
	var words []string
	for _, m := range all {
		words = append(words, m.Name+"="+string(m.Data))
	}
	return strings.Join(words, " ")
}
