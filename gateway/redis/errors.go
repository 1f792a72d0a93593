package redis

import (
	"errors"
	"fmt"
	"strings"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/gateway/redis/lua"
	"lockstep/internal/prose"
)

// Error messages are sent to clients verbatim. Clients match on the prefix, so it must be the same as in Redis.
// They resend a command after LOADING or TRYAGAIN, so those are only for commands that were not executed.

const hintOnlyLockingSupported = "Lockstep only supports locking, see docs/reference/redis-commands.md"

var (
	errInvalidLength      = errors.New("ERR Protocol error: invalid length")
	errInlineTooLong      = errors.New("ERR Protocol error: too big inline request: send it as a RESP array")
	errNotAllowedInScript = errors.New("ERR This Redis command is not allowed from script")
	errScriptCPUExceeded  = classifiedErrorf(errClassLimitExceeded,
		"TRYAGAIN the command was not executed: your principal has exceeded its script CPU share on this node")
	errWriteAfterTokenRead = errors.New("ERR call LOCKSTEP.TOKEN last: a script must not write or fail after reading the token of a new key")

	errSyntax     = errors.New("ERR syntax error")
	errNotInteger = errors.New("ERR value is not an integer or out of range")
	errNoAuth     = classifiedErrorf(errClassUnauthenticated,
		"NOAUTH Authentication required. Log in with a password from `lockstep passwords issue`")
	errNoPerm             = classifiedErrorf(errClassForbidden, "NOPERM")
	errNoScript           = classifiedErrorf(errClassBenign, "NOSCRIPT No matching script. Please use EVAL")
	errValueTooLong       = errUnsupported("ERR value exceeds %d bytes", engine.MaxValueBytes)
	errTooManyKeys        = errUnsupported("ERR a command, script or transaction may use at most %d keys", engine.MaxKeysPerRequest)
	errTooManyKeysWritten = errUnsupported("ERR a command, script or transaction may set at most %d keys", engine.MaxLocksPerRequest)
	errOverflow           = errors.New("ERR increment or decrement would overflow")
	errTooManyTxnSteps    = errUnsupported("ERR this transaction takes too many steps")
	errKeyContention      = classifiedErrorf(errClassLimitExceeded, "TRYAGAIN the command was not executed because of contention on its keys")
	errTokenUnknown       = errors.New("ERR the keys were changed, but the token is unknown: either a new key has already been removed, " +
		"or the script's changes depend on the token. Acquire the lock again")
	// errUnknownOutcome and errNoLeader are the prefixes for requests that ran out of time.
	errUnknownOutcome = classifiedErrorf(errClassUnavailable, "ERR the command may have taken effect, but no leader has confirmed it")
	errNoLeader       = classifiedErrorf(errClassUnavailable, "LOADING the command was not executed, try again")
	errMayBeStale     = classifiedErrorf(errClassUnavailable, "LOADING the command was not executed: a pause of this node may have delayed it")
	// errKeysMoving and errKeysMoved must not start with MOVED or ASK, which clients treat as Redis
	// Cluster redirects.
	errKeysMoving = classifiedErrorf(errClassUnavailable, "LOADING the command was not executed")
	errKeysMoved  = classifiedErrorf(errClassUnavailable,
		"LOADING the command was not executed because the keys have moved to another cluster")
	// errNoCapacityForReply is sent when commands were executed but their replies exceed the principal's
	// memory limit.
	errNoCapacityForReply = classifiedErrorf(errClassLimitExceeded,
		"ERR the command may have taken effect, but your principal has no memory left for the reply")
	// errNodeStopping is sent before closing a connection so that the client fails over to another node.
	errNodeStopping  = classifiedErrorf(errClassUnavailable, "LOADING this node is not serving requests: try another node")
	errLeaderTimeout = fmt.Errorf("no response from the leader within %v", commandTimeout)
)

// classifiedError is an error with a class other than errClassInvalid. Errors that wrap it inherit the class.
type classifiedError struct {
	error
	class lua.ErrorClass
}

func classifiedErrorf(class lua.ErrorClass, format string, args ...any) error {
	return &classifiedError{fmt.Errorf(format, args...), class}
}

func errorClassOf(err error) lua.ErrorClass {
	if e, ok := errors.AsType[*classifiedError](err); ok {
		return e.class
	}
	if e, ok := errors.AsType[*lua.AbortError](err); ok {
		return e.ErrorClass
	}
	if _, ok := errors.AsType[*limitError](err); ok {
		return errClassLimitExceeded
	}
	return errClassInvalid
}

func errUnsupported(format string, args ...any) error {
	return classifiedErrorf(errClassUnsupported, "%s: %s", fmt.Sprintf(format, args...), hintOnlyLockingSupported)
}

func errWrongArgCount(name string) error {
	return fmt.Errorf("ERR wrong number of arguments for '%s' command", strings.ToLower(name))
}

func errUnknownCommandName(class lua.ErrorClass, kind, name string) error {
	return classifiedErrorf(class, "ERR unknown %s '%.64s': %s", kind, strings.ToValidUTF8(name, "?"), hintOnlyLockingSupported)
}

// Suggested alternatives for lock libraries that depend on unsupported Redis features.
const (
	hintListsUnsupported = "Libraries that use lists to wake waiters cannot release their locks: " +
		"replace python-redis-lock with redis-py's Lock"
	hintPubSubUnsupported = "Libraries that use pub/sub to wake waiters cannot release their locks: replace redis-lock-py with " +
		"redis-py's Lock, simple-redis-mutex with redis-semaphore's Mutex, and Spring's PUB_SUB_LOCK with SPIN_LOCK"
	hintHashesUnsupported     = "Hashes are not supported: replace Redisson locks with the Lockstep client for Java"
	hintSortedSetsUnsupported = "Sorted sets are not supported: replace Symfony Lock with HTTP API leases, " +
		"and redis-semaphore's Semaphore with the Lockstep client"
	hintClusterUnsupported = "Redis Cluster is not supported: use a Sentinel client"
)

// errUnknownCommand returns an unknown command error. It suggests an alternative if a known lock
// library uses the command.
func errUnknownCommand(name string) error {
	err := errUnknownCommandName(errClassUnknownCommand, "command", name)
	switch {
	case matchOption(name, "lpush", "rpush", "blpop", "brpop") != "":
		return fmt.Errorf("%w. %s", err, hintListsUnsupported)
	case matchOption(name, "publish", "spublish", "ssubscribe") != "":
		return fmt.Errorf("%w. %s", err, hintPubSubUnsupported)
	case matchOption(name, "hset", "hget", "hexists", "hincrby") != "":
		return fmt.Errorf("%w. %s", err, hintHashesUnsupported)
	case matchOption(name, "zadd", "zscore", "zremrangebyscore") != "":
		return fmt.Errorf("%w. %s", err, hintSortedSetsUnsupported)
	case equalFold(name, "cluster"):
		return fmt.Errorf("%w. %s", err, hintClusterUnsupported)
	}
	return err
}

func errHeldByOtherProtocol(path string) error {
	return classifiedErrorf(errClassConflict, "ERR the lock is in use through another protocol: run `lockstep explain %s` for details",
		prose.SafeShellArg(path, "PATH"))
}

func rejectionToError(r *lockstepv1.Rejection) error {
	switch reason := r.GetReason(); {
	case reason == lockstepv1.Reason_REASON_FORBIDDEN && r.GetPermission() == "force":
		return classifiedErrorf(errClassForbidden, "NOPERM the key belongs to another principal: %s", r.GetDetail())
	case reason == lockstepv1.Reason_REASON_FORBIDDEN:
		return fmt.Errorf("%w %s", errNoPerm, r.GetDetail())
	case reason == lockstepv1.Reason_REASON_HELD:
		return classifiedErrorf(errClassConflict,
			"ERR the key cannot be overwritten while a client using another protocol is waiting for its lock: delete the key")
	case reason == lockstepv1.Reason_REASON_LEASE_ENDED:
		return classifiedErrorf(errClassConflict,
			"ERR the key has expired or the cluster was restored: stop the protected work and delete the key. "+
				"If it is a fencing counter, read docs/guides/migrate-from-redis.md first")
	case reason == lockstepv1.Reason_REASON_MOVING:
		return fmt.Errorf("%w: %s", errKeysMoving, r.GetDetail())
	case reason == lockstepv1.Reason_REASON_MOVED:
		return fmt.Errorf("%w: use the Redis port of cluster %s, which runs on %s",
			errKeysMoved, r.GetCluster(), strings.Join(r.GetAddresses(), ", "))
	case reason == lockstepv1.Reason_REASON_QUOTA, reason == lockstepv1.Reason_REASON_RESOURCE_EXHAUSTED:
		return classifiedErrorf(errClassLimitExceeded, "ERR %s", r.GetDetail())
	case reason == lockstepv1.Reason_REASON_REVOKED:
		return classifiedErrorf(errClassConflict, "ERR %s", r.GetDetail())
	default:
		return errors.New("ERR " + r.GetDetail())
	}
}
