package routes

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

const (
	// MaxClusters is the maximum number of clusters in a federation, including removed clusters.
	MaxClusters = 256
	// MaxAddresses is the maximum number of addresses per cluster.
	MaxAddresses = 16

	maxNameBytes    = 128
	maxAddressBytes = 300
)

// Cluster is a cluster's entry in the routing table. Its counters only increase, so merging a stale
// entry has no effect.
type Cluster struct {
	Name string `json:"name"`
	// Epoch is the next token that the cluster would have issued when it received its first table or was last
	// restored. Unlike the session epoch, it also increases when the cluster is recreated with empty disks.
	Epoch uint64 `json:"epoch,string"`
	// StateChanges is the number of state transitions so far.
	StateChanges uint32 `json:"state_changes"`
	// Addresses lists the nodes as host:port. Revision is incremented when they change.
	Addresses       []string `json:"addresses"`
	AddressRevision uint32   `json:"address_revision"`
	// FormerAddresses lists the addresses of clusters that this one replaced, newest first. They are
	// used to detect an old cluster that comes back online. Changes also increment AddressRevision.
	FormerAddresses []string `json:"former_addresses,omitempty"`
}

// ClusterState is a cluster's membership state in the federation. States cycle in the order declared below.
type ClusterState uint32

const (
	// StateActive clusters can own ranges and receive new ones.
	StateActive ClusterState = iota
	// StateLeaving clusters cannot receive new ranges.
	StateLeaving
	// StateRemoved clusters own no ranges and only redirect clients. A wiped cluster can reuse the name.
	StateRemoved
)

func (s ClusterState) String() string { return [...]string{"active", "leaving", "removed"}[s] }

// State returns the state of the cluster.
func (c Cluster) State() ClusterState { return ClusterState(c.StateChanges) % (StateRemoved + 1) }

// AllAddresses returns the current and the former addresses.
func (c Cluster) AllAddresses() []string { return slices.Concat(c.Addresses, c.FormerAddresses) }

// Clusters is a list of clusters sorted by name.
type Clusters []Cluster

func (cs Clusters) binarySearch(name string) (int, bool) {
	return slices.BinarySearchFunc(cs, name, func(c Cluster, name string) int { return strings.Compare(c.Name, name) })
}

// Find looks up a cluster by name.
func (cs Clusters) Find(name string) (Cluster, bool) {
	if i, found := cs.binarySearch(name); found {
		return cs[i], true
	}
	return Cluster{}, false
}

// Names returns the names of the clusters that are not removed.
func (cs Clusters) Names() []string {
	var names []string
	for _, c := range cs {
		if c.State() != StateRemoved {
			names = append(names, c.Name)
		}
	}
	return names
}

// Merge returns the union of both lists, keeping the newest information for each cluster.
func (cs Clusters) Merge(others ...Cluster) Clusters {
	next := slices.Clone(cs)
	for _, other := range others {
		i, found := next.binarySearch(other.Name)
		if !found {
			next = slices.Insert(next, i, other)
		}
		c := &next[i]
		c.Epoch = max(c.Epoch, other.Epoch)
		c.StateChanges = max(c.StateChanges, other.StateChanges)
		if compareAddresses(other, *c) > 0 {
			c.Addresses, c.AddressRevision = other.Addresses, other.AddressRevision
			c.FormerAddresses = other.FormerAddresses
		}
	}
	return next
}

func compareAddresses(a, b Cluster) int {
	return cmp.Or(
		cmp.Compare(a.AddressRevision, b.AddressRevision), slices.Compare(a.Addresses, b.Addresses),
		slices.Compare(a.FormerAddresses, b.FormerAddresses),
	)
}

// SameMembership reports whether both lists have the same clusters, epochs and stages. Routes may be
// merged only between such tables.
func (cs Clusters) SameMembership(others Clusters) bool {
	return slices.EqualFunc(cs, others, func(a, b Cluster) bool {
		return a.Name == b.Name && a.Epoch == b.Epoch && a.StateChanges == b.StateChanges
	})
}

// Equal is like SameMembership, but also compares addresses.
func (cs Clusters) Equal(others Clusters) bool {
	return cs.SameMembership(others) && slices.EqualFunc(cs, others, func(a, b Cluster) bool { return compareAddresses(a, b) == 0 })
}

// Validate returns an error if the list is malformed.
func (cs Clusters) Validate() error {
	if len(cs) > MaxClusters {
		return fmt.Errorf("too many clusters: %d (maximum %d)", len(cs), MaxClusters)
	}
	for i, c := range cs {
		if err := ValidateName("cluster", c.Name); err != nil {
			return err
		}
		if i > 0 && cs[i-1].Name >= c.Name {
			return fmt.Errorf("cluster %s is listed twice or out of order", c.Name)
		}
		if !areValidAddresses(c.Addresses) || !areValidAddresses(c.FormerAddresses) {
			return fmt.Errorf("cluster %s can have at most %d addresses, each a single line of 1 to %d bytes", c.Name, MaxAddresses, maxAddressBytes)
		}
	}
	return nil
}

func areValidAddresses(all []string) bool {
	return len(all) <= MaxAddresses && !slices.ContainsFunc(all, func(a string) bool { return !isPrintableLine(a, maxAddressBytes) })
}

// ValidateName returns an error if name is invalid. The kind argument, "cluster" or "federation", is
// used in the message.
func ValidateName(kind, name string) error {
	if !isPrintableLine(name, maxNameBytes) {
		return fmt.Errorf("invalid %s name: must be a single line of 1 to %d bytes", kind, maxNameBytes)
	}
	return nil
}

// PublishedAddresses returns the value of Cluster.Addresses for a cluster whose members have these addresses.
func PublishedAddresses(members []string) []string {
	return slices.Sorted(slices.Values(members[:min(len(members), MaxAddresses)]))
}
