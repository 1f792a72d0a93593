package serve

import (
	"context"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
)

func fixedWallTime() time.Time { return time.Date(2030, time.January, 1, 0, 0, 0, 0, time.UTC) }

// parseFrame parses a frame and returns the request and any validation error.
func parseFrame(f *lockstepv1.ClientFrame, principal string) (req *request, err error) {
	c := &Caller{server: &Server{identity: NodeIdentity{Cluster: "test"}}, conn: &clientConn{key: connKey{principal: principal}}}
	c.server.clocks.Wall = fixedWallTime
	req = &request{Caller: c, ctx: context.Background(), id: max(f.GetId(), 1), spec: requestSpecOf(f), frame: f}
	return req, req.parse()
}

// ParseCommand returns the engine command for a request, or nil.
func ParseCommand(f *lockstepv1.ClientFrame, principal string) engine.Command {
	req, _ := parseFrame(f, principal)
	return req.command
}

// ParseReadPath returns the path in a read request.
func ParseReadPath(f *lockstepv1.ClientFrame) string {
	req, _ := parseFrame(f, "")
	return req.readPath
}
