package client_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"lockstep/client"
	"lockstep/nodes/nodestest"
)

func TestOnlyClientsOfFollowersAskWhoLeads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := start(t, nodestest.Config{})
		requests := func(node string) uint64 {
			cl, _ := c.connect(t, func(cfg *client.Config) { cfg.Endpoints, cfg.PreferEndpoints = []string{c.Address(node)}, true })
			session(t, cl)
			before := c.Node(node).Stats().Requests
			<-mono.After(25 * time.Second)
			return c.Node(node).Stats().Requests - before
		}
		assert.Zero(t, requests(c.Leader()))
		assert.EqualValues(t, 2, requests(c.Followers()[0]))
	})
}
