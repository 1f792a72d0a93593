//go:build unix

package process

import (
	"context"
	"io"
	"net/http"
	"time"

	"google.golang.org/protobuf/encoding/protojson"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/chaos/fault"
	"lockstep/linearizability/history"
)

type cachedStatus struct {
	status *lockstepv1.Status
	// receivedAt is when the status was received. The status may have come from an earlier process.
	receivedAt time.Duration
}

const (
	// Polling interval and timeout for node status requests.
	statusPollInterval = 100 * time.Millisecond
	statusTimeout      = time.Second
	// maxStatusAge is the age at which a status is too stale to identify the leader.
	maxStatusAge   = 2 * time.Second
	maxStatusBytes = 1 << 20
)

// pollStatus polls a node's status until ctx is done.
func (cluster *Cluster) pollStatus(ctx context.Context, n *nodeMachine) {
	for cluster.WaitUntil(ctx, cluster.Now()+statusPollInterval) == nil {
		cluster.refreshStatus(ctx, n)
	}
}

// refreshStatus fetches a node's status unless the node is stopped or paused.
func (cluster *Cluster) refreshStatus(ctx context.Context, n *nodeMachine) {
	cluster.mu.Lock()
	child, paused := n.childProcess, n.paused
	cluster.mu.Unlock()
	if child == nil || paused {
		return
	}
	status, err := fetchStatus(ctx, n.addrs.adminAddr)
	cluster.mu.Lock()
	defer cluster.mu.Unlock()
	if err == nil && n.childProcess == child {
		n.lastStatusResponse = cachedStatus{status, cluster.Now()}
		n.lastNodeState.AppliedIndex = status.GetPosition().GetIndex()
		n.lastNodeState.HasJoined = status.GetClusterId() != "" && status.GetJoinWaitReason() == ""
		if id := status.GetClusterId(); !n.clusterIDRecorded && id != "" && status.GetLeader() != nil {
			n.clusterIDRecorded = true
			cluster.parentEvents.Record(history.Participation{Name: n.name, Activity: history.ParticipationServe, Cluster: id})
		}
	}
}

func fetchStatus(ctx context.Context, address string) (*lockstepv1.Status, error) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+"/status", http.NoBody)
	if err != nil {
		return nil, err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(io.LimitReader(response.Body, maxStatusBytes))
	if err != nil {
		return nil, err
	}
	status := new(lockstepv1.Status)
	return status, protojson.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(body, status)
}

// Leader implements fault.ClusterView.
func (cluster *Cluster) Leader() string {
	cluster.mu.Lock()
	defer cluster.mu.Unlock()
	if n := cluster.findLeaderLocked(); n != nil {
		return n.name
	}
	return ""
}

// findLeaderLocked returns the node that most recently served as leader in the latest term. The
// caller must hold cluster.mu.
func (cluster *Cluster) findLeaderLocked() *nodeMachine {
	var leader *nodeMachine
	for _, n := range cluster.nodes {
		s := n.lastStatusResponse.status
		if n.childProcess == nil || n.paused || !s.GetServing() || cluster.Now()-n.lastStatusResponse.receivedAt > maxStatusAge {
			continue
		}
		if leader == nil || s.GetTerm() > leader.lastStatusResponse.status.GetTerm() {
			leader = n
		}
	}
	return leader
}

// Nodes implements fault.ClusterView.
func (cluster *Cluster) Nodes() []fault.NodeState {
	cluster.mu.Lock()
	defer cluster.mu.Unlock()
	states := make([]fault.NodeState, 0, len(cluster.nodes))
	for _, n := range cluster.nodes {
		n.lastNodeState.Running, n.lastNodeState.Paused = n.childProcess != nil, n.paused
		states = append(states, n.lastNodeState)
	}
	return states
}

// Clients implements fault.ClusterView.
func (cluster *Cluster) Clients() []fault.ClientState {
	cluster.mu.Lock()
	defer cluster.mu.Unlock()
	states := make([]fault.ClientState, 0, len(cluster.clients))
	for _, c := range cluster.clients {
		states = append(states, fault.ClientState{Name: c.name, Running: c.childProcess != nil, Paused: c.paused, Done: c.workloadDone})
	}
	return states
}
