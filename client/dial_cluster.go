package client

import (
	"math/rand/v2"
	"slices"
)

// dialCluster returns a client for one cluster of c's federation, with the network and the settings of c. It connects in the
// background. If name is empty, it accepts any cluster. The caller must close it before c.
func (c *Client) dialCluster(name string, addresses []string) (*Client, error) {
	cfg, deps := c.cfg, c.deps
	cfg.Cluster = name
	cfg.Endpoints = addresses
	cfg.OneCluster = true
	cfg.InBackground = true
	if name == c.Cluster() {
		cfg.Endpoints = slices.Clone(c.known())
	} else {
		cfg.OnlyEndpoints, cfg.PreferEndpoints = false, false
		deps.Endpoints = nil
	}
	deps.Rand = rand.New(c.rng)
	deps.Closed = nil
	if deps.Observer != nil {
		deps.Observer = deps.Observer.Dialed(name)
	}
	return New(c.ctx, cfg, deps)
}
