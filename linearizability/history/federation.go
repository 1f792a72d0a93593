package history

import "fmt"

// Cluster is one cluster of a federation.
type Cluster struct {
	Name  string   `json:"name"`
	Nodes []string `json:"nodes"`
}

// ClusterEvent tags an event with a cluster name, which a SequencingRecorder stores in Line.Cluster.
type ClusterEvent struct {
	Cluster string
	Event
}

// ClusterRecorder is a Recorder that tags events with a cluster name, unless they are already tagged.
type ClusterRecorder struct {
	Cluster string
	Next    Recorder
}

// Record implements Recorder.
func (r ClusterRecorder) Record(e Event) {
	if _, is := e.(ClusterEvent); !is && r.Cluster != "" {
		e = ClusterEvent{r.Cluster, e}
	}
	r.Next.Record(e)
}

// UnwrapClusterEvent separates an event from its cluster tag. cluster is empty if the event is not tagged.
func UnwrapClusterEvent(e Event) (cluster string, event Event) {
	if tagged, ok := e.(ClusterEvent); ok {
		return tagged.Cluster, tagged.Event
	}
	return "", e
}

// DataLoss records that a federated cluster lost all its disks and started a new log. An Epoch follows if
// it was restored from a backup.
type DataLoss struct {
	// LogNumber identifies which of the cluster's successive logs was backed up, counting from 0. Index is the
	// last entry in the backup, or 0 if there was no backup.
	LogNumber   int    `json:"log_number,omitzero"`
	BackupIndex uint64 `json:"backup_index,omitzero"`
}

// String implements Event.
func (l DataLoss) String() string {
	if l.BackupIndex == 0 {
		return "the cluster loses its data and restarts empty"
	}
	return fmt.Sprintf("the cluster loses its data and is restored to entry %d of log %d", l.BackupIndex, l.LogNumber)
}
