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

// lockVariable matches the variables that describe held locks: those of lockVariables, the socket, the session, and
// LOCKSTEP_MODE, which scripts set from the output of "lockstep convert".
var lockVariable = regexp.MustCompile(`^LOCKSTEP_(CONTROL|SESSION|(PATH|TOKEN|FLOOR|PERMIT|MODE)(_[0-9]+)?)=`)

// sessionVariable names the session of the innermost lockstep process that holds locks.
const sessionVariable = "LOCKSTEP_SESSION"

// quicVariable is a variable that package transport/quic sets for quic-go. Commands must not inherit it.
const quicVariable = "QUIC_GO_DISABLE_RECEIVE_BUFFER_WARNING"

// _ reports whether the caller of this process has set quicVariable.
var _, quicGiven = os.LookupEnv(quicVariable)

// environment returns the environment for every command that lockstep runs. It is the environment
// of this process, with lockEnv in place of all variables that describe held locks. This process
// may itself run under another lock, whose variables the new process must not see.
func environment(lockEnv ...string) []string {
	return append(slices.DeleteFunc(os.Environ(), func(v string) bool {
		own := !quicGiven && strings.HasPrefix(v, quicVariable+"=") // this process has set it for itself
		return own || lockVariable.MatchString(v)
	}), lockEnv...)
}

// withInheritedSpan adds the span in TRACEPARENT to ctx, if it is valid. This program records no span of its own, because an
// exporter would slow its start and its end. So the variable stays true for the command.
func withInheritedSpan(ctx context.Context) context.Context {
	return propagation.TraceContext{}.Extract(ctx, propagation.MapCarrier{"traceparent": os.Getenv("TRACEPARENT")})
}

// heldLocks returns the grants and the numbers of their permits, by path.
func heldLocks(all *client.Grants, numbers map[string]string) map[string]jobsocket.HeldLock {
	held := map[string]jobsocket.HeldLock{}
	for _, g := range all.All() {
		now := g.State()
		held[g.Path()] = jobsocket.HeldLock{Path: g.Path(), Token: now.Token, Floor: now.Floor, Numbers: numbers[g.Path()]}
	}
	return held
}

// lockVariables returns the variables that describe the named locks, in their order. The variables of the first lock have
// plain names; those of the others end in a number.
func lockVariables(locks []client.LockRequest, held map[string]jobsocket.HeldLock) (variables []string) {
	for i, l := range locks {
		now, suffix := held[l.Path], jobsocket.VariableSuffix(i)
		variables = append(variables,
			"LOCKSTEP_PATH"+suffix+"="+l.Path, "LOCKSTEP_TOKEN"+suffix+"="+now.Token.String(), "LOCKSTEP_FLOOR"+suffix+"="+now.Floor.String())
		if now.Numbers != "" {
			variables = append(variables, "LOCKSTEP_PERMIT"+suffix+"="+now.Numbers)
		}
	}
	return variables
}

// namedPaths returns the paths that lockVariables has given to this process.
func namedPaths() (paths []string) {
	for {
		path := os.Getenv("LOCKSTEP_PATH" + jobsocket.VariableSuffix(len(paths)))
		if path == "" {
			return paths
		}
		paths = append(paths, path)
	}
}

// inheritedToken returns the token of the lock at path if this process runs under that lock, else 0. It
// asks the process that holds the lock, because the environment is no proof: daemons keep it forever, and its token is
// outdated after a conversion.
func inheritedToken(ctx context.Context, path string) client.Token {
	for i := range client.MaxLocksAtOnce {
		suffix := jobsocket.VariableSuffix(i)
		if os.Getenv("LOCKSTEP_PATH"+suffix) != path {
			continue
		}
		now, err := jobsocket.Call(ctx, jobsocket.Request{Do: jobsocket.Show})
		if os.Getenv(jobsocket.Variable) != "" && (errors.Is(err, jobsocket.ErrNoLock) || errors.Is(err, jobsocket.ErrOtherUser)) {
			return 0
		}
		locks := append(now.And, now.HeldLock)
		if at := slices.IndexFunc(locks, func(held jobsocket.HeldLock) bool { return held.Path == path }); err == nil && at >= 0 {
			return locks[at].Token
		}
		token, _ := strconv.ParseUint(os.Getenv("LOCKSTEP_TOKEN"+suffix), 10, 64) // an invalid token counts as none
		return client.Token(token)
	}
	return 0
}
