package history

import "fmt"

// Cluster is one cluster of a federation.
type Cluster struct {
	Name  string   `json:"name"`
	Nodes []string `json:"nodes"`
}

// In is an event in one cluster of a federation. A Recording makes it a Line with that Cluster.
type In struct {
	Cluster string
	Event
}

// RecorderIn is a Recorder for one cluster. An event that is In a cluster already stays there.
type RecorderIn struct {
	Cluster string
	Next    Recorder
}

// Record implements Recorder.
func (r RecorderIn) Record(e Event) {
	if _, is := e.(In); !is && r.Cluster != "" {
		e = In{r.Cluster, e}
	}
	r.Next.Record(e)
}

// Unwrap returns the cluster of an event, or "", and the event itself.
func Unwrap(e Event) (cluster string, bare Event) {
	if in, is := e.(In); is {
		return in.Cluster, in.Event
	}
	return "", e
}

// Loss records that a cluster of a federation loses all disks, and begins another log. If that continues a backup, an Epoch follows.
type Loss struct {
	// The backup has the entries up to Index of an earlier Log of the cluster, counted from 0. Index is 0 without a backup.
	Log   int    `json:"log,omitzero"`
	Index uint64 `json:"index,omitzero"`
}

// String implements Event.
func (l Loss) String() string {
	if l.Index == 0 {
		return "the cluster loses its data, and begins empty"
	}
	return fmt.Sprintf("the cluster loses its data, and returns to entry %d of its log %d", l.Index, l.Log)
}
