package serve

import (
	"context"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
)

func fixedWall() time.Time { return time.Date(2030, time.January, 1, 0, 0, 0, 0, time.UTC) }

// parsed parses a frame and returns the request and any validation error.
func parsed(f *lockstepv1.ClientFrame, principal string) (q *request, err error) {
	c := &Caller{server: &Server{id: Identity{Cluster: "test"}}, conn: &conn{key: connKey{principal: principal}}}
	c.server.clocks.Wall = fixedWall
	q = &request{Caller: c, ctx: context.Background(), id: max(f.GetId(), 1), row: rowOf(f), frame: f}
	return q, q.parse()
}

// Command returns the engine command for a request, or nil.
func Command(f *lockstepv1.ClientFrame, principal string) engine.Command {
	q, _ := parsed(f, principal)
	return q.command
}

// Path returns the path in a read request.
func Path(f *lockstepv1.ClientFrame) string {
	q, _ := parsed(f, "")
	return q.path
}
