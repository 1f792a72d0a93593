package plan

import (
	"time"

	"lockstep/chaos/planfield"
)

// HijackSession tries to use another worker's session without knowing its secret.
type HijackSession struct {
	// VictimWorker names the worker whose session is attacked, such as "c1/w2". It may belong to any process.
	VictimWorker string
	// Node is the node to attack. The connection stays open until the next HijackSession, so it can
	// span leader changes.
	Node string
	// If RebindOnly is set, the step only binds the session to a new connection, using the correct secret.
	// This simulates a delayed request from an earlier connection.
	RebindOnly bool
}

func (s *HijackSession) fields() []planfield.Field {
	return []planfield.Field{
		planfield.WordSpec{
			Ptr: &s.VictimWorker, Default: "c1/w1", Validate: checkWorkerFullName, SampleWords: []string{"c1/w1", "c2/w1"},
		}.ToField("from"),
		planfield.WordSpec{Ptr: &s.Node, Default: "n1", Validate: checkNodeName, SampleWords: []string{"n1", "n3"}}.ToField("node"),
		planfield.Bool("binds", &s.RebindOnly),
	}
}

// SendBadRequests opens a session and sends random requests over the native protocol and HTTP, pausing before each
// one. The requests use stale tokens, other callers' IDs, wrong secrets, and replayed or out-of-order sequence
// numbers. Some of them write the value at Path, so no other step may use that value.
type SendBadRequests struct {
	Path         string
	RequestCount int
	Pause        time.Duration
}

func (r *SendBadRequests) fields() []planfield.Field {
	return []planfield.Field{
		pathField("path", &r.Path, "/a"), planfield.Int("requests", &r.RequestCount, 1, 1000, 1),
		planfield.Duration("pause", &r.Pause, 0, maxDurationFieldValue, 0),
	}
}
