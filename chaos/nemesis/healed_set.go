package nemesis

import (
	"errors"
	"slices"

	"lockstep/chaos/fault"
	"lockstep/chaos/plan"
	"lockstep/chaos/random"
)

// HealedSet, also called the core, is the subset of nodes and clients that is healed at the end of a
// run. The rest stay faulty.
type HealedSet struct {
	// Nodes contains a quorum of voters from each cluster.
	Nodes []string
	// Clients are the healed client processes.
	Clients []string
}

// ErrNoQuorum is returned by Nemesis.Heal if too many nodes have lost their data for a quorum to be
// healed. Faults alone never cause this.
var ErrNoQuorum = errors.New("nemesis: too many voters have lost their data to form a quorum")

func (s HealedSet) contains(name string) bool {
	return slices.Contains(s.Nodes, name) || slices.Contains(s.Clients, name)
}

func (n *Nemesis) pickHealedSet() (HealedSet, error) {
	rng := random.New(n.plan.Seed, random.StreamHealedSet, 0)
	sample := func(names []string, count int) []string {
		rng.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
		names = names[:min(count, len(names))]
		slices.SortFunc(names, fault.CompareNames)
		return names
	}
	var healed HealedSet
	for _, c := range n.clusters {
		nodes, err := c.pickQuorum(sample)
		if err != nil {
			return HealedSet{}, err
		}
		healed.Nodes = append(healed.Nodes, nodes...)
	}
	var canary []string
	for _, c := range n.target.Clients() {
		if c.Name == plan.CanaryClient {
			canary = append(canary, c.Name)
		} else {
			healed.Clients = append(healed.Clients, c.Name)
		}
	}
	healed.Clients = append(sample(healed.Clients, n.plan.Settings.HealedClients), canary...)
	return healed, nil
}

// pickQuorum selects the nodes to heal in one cluster.
func (c targetCluster) pickQuorum(sample func(names []string, count int) []string) (nodes []string, err error) {
	voters, membershipChanged := 0, c.injector.MembershipChanged()
	for _, s := range c.target.Nodes() {
		hasData := !c.injector.IsNodeLost(s.Name)
		if s.IsVoter {
			voters++
		}
		// After a membership change, nodes may disagree about the members. Healing every node that
		// was ever a member yields a quorum whichever configuration is right.
		if hasData && (s.IsVoter || membershipChanged && !c.injector.IsUnusedSpare(s.Name)) {
			nodes = append(nodes, s.Name)
		}
	}
	if len(nodes) <= voters/2 {
		return nil, ErrNoQuorum
	}
	if !membershipChanged {
		nodes = sample(nodes, voters/2+1)
	}
	return nodes, nil
}

func (c targetCluster) filterNodesInCluster(names []string) (own []string) {
	for _, s := range c.target.Nodes() {
		if slices.Contains(names, s.Name) {
			own = append(own, s.Name)
		}
	}
	return own
}

// UnfinishedClients returns the core clients that have not finished, and whether any client is running.
func (s HealedSet) UnfinishedClients(clients []fault.ClientState) (names []string, anyRunning bool) {
	for _, client := range clients {
		anyRunning = anyRunning || client.Running
		if slices.Contains(s.Clients, client.Name) && !client.Done {
			names = append(names, client.Name)
		}
	}
	return names, anyRunning
}

// LaggingNodes returns the healed nodes that have not applied the log up to lastIndex. If the leader is
// not healed, nodes partitioned from it are excluded, because they cannot catch up and the cluster
// works without them. Pass an empty leader if there is none. isCut reports whether two nodes are
// partitioned in either direction.
func (s HealedSet) LaggingNodes(nodes []fault.NodeState, lastIndex uint64, leader string, isCut func(a, b string) bool) []string {
	leaderUnhealed := leader != "" && !slices.Contains(s.Nodes, leader)
	var names []string
	for _, n := range nodes {
		if !slices.Contains(s.Nodes, n.Name) || !n.IsMember || n.Running && n.AppliedIndex >= lastIndex {
			continue
		}
		if leaderUnhealed && isCut(n.Name, leader) {
			continue
		}
		names = append(names, n.Name)
	}
	return names
}
