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

// lockEnvVarPattern matches the environment variables that describe held locks. This includes
// LOCKSTEP_MODE, which scripts set from the output of "lockstep convert".
var lockEnvVarPattern = regexp.MustCompile(`^LOCKSTEP_(CONTROL|SESSION|(PATH|TOKEN|FLOOR|PERMIT|MODE)(_[0-9]+)?)=`)

const sessionEnvVar = "LOCKSTEP_SESSION"

// quicWarningEnvVar is a variable that package transport/quic sets for quic-go. Commands must not inherit it.
const quicWarningEnvVar = "QUIC_GO_DISABLE_RECEIVE_BUFFER_WARNING"

var _, isQUICWarningEnvInherited = os.LookupEnv(quicWarningEnvVar)

// childEnvironment returns the current environment with all lock variables replaced by lockEnv. This
// prevents variables from an enclosing lock from leaking into the child.
func childEnvironment(lockEnv ...string) []string {
	return append(slices.DeleteFunc(os.Environ(), func(v string) bool {
		own := !isQUICWarningEnvInherited && strings.HasPrefix(v, quicWarningEnvVar+"=") // set by us rather than inherited
		return own || lockEnvVarPattern.MatchString(v)
	}), lockEnv...)
}

// withInheritedSpan adds the span from TRACEPARENT to ctx, if it is valid. The CLI does not record spans itself,
// because an exporter would slow down startup and exit. The child can therefore inherit TRACEPARENT unchanged.
func withInheritedSpan(ctx context.Context) context.Context {
	return propagation.TraceContext{}.Extract(ctx, propagation.MapCarrier{"traceparent": os.Getenv("TRACEPARENT")})
}

func heldLocksByPath(grants *client.Grants, numbers map[string]string) map[string]jobsocket.HeldLock {
	held := map[string]jobsocket.HeldLock{}
	for _, g := range grants.All() {
		state := g.State()
		held[g.Path()] = jobsocket.HeldLock{Path: g.Path(), Token: state.Token, TokenFloor: state.Floor, PermitNumbers: numbers[g.Path()]}
	}
	return held
}

// lockEnvVars returns the environment variables for the given locks. Variables for every lock after
// the first have a numeric suffix.
func lockEnvVars(locks []client.LockRequest, held map[string]jobsocket.HeldLock) (variables []string) {
	for i, l := range locks {
		state, suffix := held[l.Path], jobsocket.EnvVarSuffix(i)
		variables = append(variables,
			"LOCKSTEP_PATH"+suffix+"="+l.Path, "LOCKSTEP_TOKEN"+suffix+"="+state.Token.String(),
			"LOCKSTEP_FLOOR"+suffix+"="+state.TokenFloor.String())
		if state.PermitNumbers != "" {
			variables = append(variables, "LOCKSTEP_PERMIT"+suffix+"="+state.PermitNumbers)
		}
	}
	return variables
}

func lockPathsFromEnv() (paths []string) {
	for {
		path := os.Getenv("LOCKSTEP_PATH" + jobsocket.EnvVarSuffix(len(paths)))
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
	for i := range client.MaxLocksPerRequest {
		suffix := jobsocket.EnvVarSuffix(i)
		if os.Getenv("LOCKSTEP_PATH"+suffix) != path {
			continue
		}
		resp, err := jobsocket.Call(ctx, jobsocket.Request{Operation: jobsocket.OpGetLocks})
		if os.Getenv(jobsocket.PathEnvVar) != "" && (errors.Is(err, jobsocket.ErrNotUnderLock) || errors.Is(err, jobsocket.ErrOtherUser)) {
			return 0
		}
		locks := append(resp.AdditionalLocks, resp.HeldLock)
		if index := slices.IndexFunc(locks, func(held jobsocket.HeldLock) bool { return held.Path == path }); err == nil && index >= 0 {
			return locks[index].Token
		}
		token, _ := strconv.ParseUint(os.Getenv("LOCKSTEP_TOKEN"+suffix), 10, 64) // treat an invalid token as unset
		return client.Token(token)
	}
	return 0
}
