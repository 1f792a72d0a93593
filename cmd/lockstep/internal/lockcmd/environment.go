package lockcmd

import (
	"context"
	"errors"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.opentelemetry.io/otel/propagation"

	"lockstep/client"
	"lockstep/cmd/lockstep/internal/jobsocket"
)

// lockVariable matches the environment variables that describe held locks. This includes
// LOCKSTEP_MODE, which scripts set from the output of "lockstep convert".
var lockVariable = regexp.MustCompile(`^LOCKSTEP_(CONTROL|SESSION|(PATH|TOKEN|FLOOR|PERMIT|MODE)(_[0-9]+)?)=`)

// sessionVariable is the environment variable that passes the lock holder's session ID to the command.
const sessionVariable = "LOCKSTEP_SESSION"

// quicVariable is a variable that package transport/quic sets for quic-go. Commands must not inherit it.
const quicVariable = "QUIC_GO_DISABLE_RECEIVE_BUFFER_WARNING"

// quicGiven records whether quicVariable was already set at startup.
var _, quicGiven = os.LookupEnv(quicVariable)

// environment returns the current environment with all lock variables replaced by lockEnv. This
// prevents variables from an enclosing lock from leaking into the child.
func environment(lockEnv ...string) []string {
	return append(slices.DeleteFunc(os.Environ(), func(v string) bool {
		own := !quicGiven && strings.HasPrefix(v, quicVariable+"=") // set by us rather than inherited
		return own || lockVariable.MatchString(v)
	}), lockEnv...)
}

// withInheritedSpan adds the span from TRACEPARENT to ctx, if it is valid. The CLI does not record spans itself,
// because an exporter would slow down startup and exit. The child can therefore inherit TRACEPARENT unchanged.
func withInheritedSpan(ctx context.Context) context.Context {
	return propagation.TraceContext{}.Extract(ctx, propagation.MapCarrier{"traceparent": os.Getenv("TRACEPARENT")})
}

// heldLocks returns the grants and their permit numbers, keyed by path.
func heldLocks(all *client.Grants, numbers map[string]string) map[string]jobsocket.HeldLock {
	held := map[string]jobsocket.HeldLock{}
	for _, g := range all.All() {
		now := g.State()
		held[g.Path()] = jobsocket.HeldLock{Path: g.Path(), Token: now.Token, Floor: now.Floor, PermitNumbers: numbers[g.Path()]}
	}
	return held
}

// lockVariables returns the environment variables for the given locks. Variables for every lock after
// the first have a numeric suffix.
func lockVariables(locks []client.LockRequest, held map[string]jobsocket.HeldLock) (variables []string) {
	for i, l := range locks {
		now, suffix := held[l.Path], jobsocket.VariableSuffix(i)
		variables = append(variables,
			"LOCKSTEP_PATH"+suffix+"="+l.Path, "LOCKSTEP_TOKEN"+suffix+"="+now.Token.String(), "LOCKSTEP_FLOOR"+suffix+"="+now.Floor.String())
		if now.PermitNumbers != "" {
			variables = append(variables, "LOCKSTEP_PERMIT"+suffix+"="+now.PermitNumbers)
		}
	}
	return variables
}

// namedPaths returns the lock paths from this process's environment.
func namedPaths() (paths []string) {
	for {
		path := os.Getenv("LOCKSTEP_PATH" + jobsocket.VariableSuffix(len(paths)))
		if path == "" {
			return paths
		}
		paths = append(paths, path)
	}
}

// inheritedToken returns the fencing token for path if this process is running under that lock, or 0
// otherwise. It queries the holding process because the environment can be stale: daemons keep it
// after the lock is released, and conversions change the token.
func inheritedToken(ctx context.Context, path string) client.Token {
	for i := range client.MaxLocksAtOnce {
		suffix := jobsocket.VariableSuffix(i)
		if os.Getenv("LOCKSTEP_PATH"+suffix) != path {
			continue
		}
		now, err := jobsocket.Call(ctx, jobsocket.Request{Verb: jobsocket.Show})
		if os.Getenv(jobsocket.Variable) != "" && (errors.Is(err, jobsocket.ErrNoLock) || errors.Is(err, jobsocket.ErrOtherUser)) {
			return 0
		}
		locks := append(now.AdditionalLocks, now.HeldLock)
		if at := slices.IndexFunc(locks, func(held jobsocket.HeldLock) bool { return held.Path == path }); err == nil && at >= 0 {
			return locks[at].Token
		}
		token, _ := strconv.ParseUint(os.Getenv("LOCKSTEP_TOKEN"+suffix), 10, 64) // treat an invalid token as unset
		return client.Token(token)
	}
	return 0
}
