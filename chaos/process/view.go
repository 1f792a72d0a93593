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

// cachedStatus is the last status that a node's process returned.
type cachedStatus struct {
	status *lockstepv1.Status
	// at is when the status was received. The status may have come from an earlier process.
	at time.Duration
}

const (
	// Polling interval and timeout for node status requests.
	statusInterval = 100 * time.Millisecond
	statusTimeout  = time.Second
	// forgetAfter is the age at which a status is too stale to identify the leader.
	forgetAfter = 2 * time.Second
	// maxStatus is the maximum response size in bytes.
	maxStatus = 1 << 20
)

// look polls a node's status until ctx is done.
func (w *Cluster) look(ctx context.Context, n *node) {
	for w.WaitUntil(ctx, w.Now()+statusInterval) == nil {
		w.ask(ctx, n)
	}
}

// ask fetches a node's status unless the node is stopped or paused.
func (w *Cluster) ask(ctx context.Context, n *node) {
	w.mu.Lock()
	c, paused := n.child, n.paused
	w.mu.Unlock()
	if c == nil || paused {
		return
	}
	status, err := statusOf(ctx, n.place.admin)
	w.mu.Lock()
	defer w.mu.Unlock()
	if err == nil && n.child == c {
		n.asked = cachedStatus{status, w.Now()}
		n.last.AppliedIndex = status.GetPosition().GetIndex()
		n.last.HasJoined = status.GetClusterId() != "" && status.GetJoinWaitReason() == ""
		if id := status.GetClusterId(); !n.told && id != "" && status.GetLeader() != nil {
			n.told = true
			w.own.Record(history.Participation{Name: n.name, Activity: history.ParticipationServe, Cluster: id})
		}
	}
}

func statusOf(ctx context.Context, address string) (*lockstepv1.Status, error) {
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
	body, err := io.ReadAll(io.LimitReader(response.Body, maxStatus))
	if err != nil {
		return nil, err
	}
	status := new(lockstepv1.Status)
	return status, protojson.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(body, status)
}

// Leader implements fault.ClusterView.
func (w *Cluster) Leader() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	if n := w.leader(); n != nil {
		return n.name
	}
	return ""
}

// leader returns the node that most recently served as leader in the latest term. The caller must hold w.mu.
func (w *Cluster) leader() *node {
	var leader *node
	for _, n := range w.nodes {
		s := n.asked.status
		if n.child == nil || n.paused || !s.GetServing() || w.Now()-n.asked.at > forgetAfter {
			continue
		}
		if leader == nil || s.GetTerm() > leader.asked.status.GetTerm() {
			leader = n
		}
	}
	return leader
}

// Nodes implements fault.ClusterView.
func (w *Cluster) Nodes() []fault.NodeState {
	w.mu.Lock()
	defer w.mu.Unlock()
	states := make([]fault.NodeState, 0, len(w.nodes))
	for _, n := range w.nodes {
		n.last.Running, n.last.Paused = n.child != nil, n.paused
		states = append(states, n.last)
	}
	return states
}

// Clients implements fault.ClusterView.
func (w *Cluster) Clients() []fault.ClientState {
	w.mu.Lock()
	defer w.mu.Unlock()
	states := make([]fault.ClientState, 0, len(w.clients))
	for _, c := range w.clients {
		states = append(states, fault.ClientState{Name: c.name, Running: c.child != nil, Paused: c.paused, Done: c.done})
	}
	return states
}
