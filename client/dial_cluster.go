package client

import (
	"math/rand/v2"
	"slices"

	"lockstep/transport"
)

// ConfiguredCluster says how to reach a cluster that may belong to the client's federation.
type ConfiguredCluster struct {
	Name string
	// Endpoints and OnlyEndpoints are as in Config. They take precedence over the addresses that the federation names.
	Endpoints     []string
	OnlyEndpoints bool

	// network is set if the cluster needs another server name or transport than Deps.Network has.
	network func() (n transport.Network, release func(), err error)
}

// configured returns the clusters of the configuration as it is now.
func (c *Cluster) configured() []ConfiguredCluster {
	if c.deps.Clusters == nil {
		return nil
	}
	return c.deps.Clusters()
}

// findConfigured returns the zero value for a cluster that the configuration lacks.
func (c *Cluster) findConfigured(name string) ConfiguredCluster {
	for _, cluster := range c.configured() {
		if cluster.Name == name {
			return cluster
		}
	}
	return ConfiguredCluster{}
}

// dialCluster returns a standalone cluster of c's federation, with the network and the settings of c. It connects in the
// background. If name is empty, it accepts any cluster. The caller must close it before c.
func (c *Cluster) dialCluster(name string, addresses []string) (*Cluster, error) {
	other, err := c.newSibling(name, addresses)
	if err != nil {
		return nil, err
	}
	other.start()
	return other, nil
}

// newSibling is dialCluster, but leaves it to the caller to start the cluster.
func (c *Cluster) newSibling(name string, addresses []string) (*Cluster, error) {
	cfg, deps := c.cfg, c.deps
	cfg.Cluster = name
	var configured ConfiguredCluster
	if name == c.Name() {
		cfg.Endpoints = c.withListed(slices.Clone(c.known()))
	} else {
		configured = c.findConfigured(name)
		cfg.Endpoints = configured.Endpoints
		cfg.OnlyEndpoints, cfg.PreferEndpoints = configured.OnlyEndpoints, false
		deps.Endpoints = func() []string { return c.findConfigured(name).Endpoints }
	}
	if len(cfg.Endpoints) == 0 {
		cfg.Endpoints = addresses
	}
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	deps.Rand = rand.New(c.rng)
	deps.Logger = c.log.With("cluster", name)
	deps.Closed = nil
	if configured.network != nil {
		var err error
		deps.Network, deps.Closed, err = configured.network()
		if err != nil {
			return nil, err
		}
	}
	if deps.Observer != nil {
		deps.Observer = deps.Observer.Dialed(name)
	}
	other := newCluster(cfg, deps)
	other.listed = addresses
	return other, nil
}

// withListed appends the further addresses that the federation names for the cluster, which may have been restored elsewhere.
func (c *Cluster) withListed(addresses []string) []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, address := range c.listed {
		if !c.cfg.OnlyEndpoints && !slices.Contains(addresses, address) {
			addresses = append(addresses, address)
		}
	}
	return addresses
}
