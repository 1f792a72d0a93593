package engine

// ClusterVersion selects the engine's behaviour. Nodes of two releases run side by side during an upgrade, and their
// replicas must make the same decisions. So a changed decision or a new command takes effect only at the cluster version
// that introduces it. A cluster starts at version 0. The leader raises the version through the log once all members
// support it. The version never falls.
type ClusterVersion uint32

// MaxClusterVersion is the highest cluster version that this program supports. Version 1 behaves like version 0. It exists so
// that tests and the simulator can exercise an upgrade.
const MaxClusterVersion ClusterVersion = 1

// RaiseClusterVersion raises the cluster version to at least Version.
//
//lockstep:command 22
type RaiseClusterVersion struct {
	Term    uint64
	Version ClusterVersion
}

// ClusterVersion returns the current cluster version.
func (st *state) ClusterVersion() ClusterVersion { return st.clusterVersion }

func (e *Engine) raiseClusterVersion(c *RaiseClusterVersion) Result {
	if c.Term != e.term {
		return e.late()
	}
	e.clusterVersion = max(e.clusterVersion, c.Version)
	return &Done{Position: e.position()}
}
