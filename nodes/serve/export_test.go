package serve

import (
	"context"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
)

func fixedWallTime() time.Time { return time.Date(2030, time.January, 1, 0, 0, 0, 0, time.UTC) }

// parseFrame parses a frame and returns the request and any validation error.
func parseFrame(f *lockstepv1.ClientFrame, principal string) (q *request, err error) {
	c := &Caller{server: &Server{identity: NodeIdentity{Cluster: "test"}}, conn: &clientConn{key: connKey{principal: principal}}}
	c.server.clocks.Wall = fixedWallTime
	q = &request{Caller: c, ctx: context.Background(), id: max(f.GetId(), 1), spec: requestSpecOf(f), frame: f}
	return q, q.parse()
}

// ParseCommand returns the engine command for a request, or nil.
func ParseCommand(f *lockstepv1.ClientFrame, principal string) engine.Command {
	q, _ := parseFrame(f, principal)
	return q.command
}

// ParseReadPath returns the path in a read request.
func ParseReadPath(f *lockstepv1.ClientFrame) string {
	q, _ := parseFrame(f, "")
	return q.readPath
}
