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

const onlyLocks = "Lockstep only supports locking, see docs/reference/redis-commands.md"

var (
	errMalformed   = errors.New("ERR Protocol error: invalid length")
	errLongInline  = errors.New("ERR Protocol error: too big inline request: send it as a RESP array")
	errNotInScript = errors.New("ERR This Redis command is not allowed from script")
	errBusy        = errorf(classLimited,
		"TRYAGAIN the command was not executed: your principal has exceeded its script CPU share on this node")
	errAfterToken = errors.New("ERR call LOCKSTEP.TOKEN last: a script must not write or fail after reading the token of a new key")

	errSyntax        = errors.New("ERR syntax error")
	errInteger       = errors.New("ERR value is not an integer or out of range")
	errNoAuth        = errorf(classUnauthenticated, "NOAUTH Authentication required. Log in with a password from `lockstep passwords issue`")
	errNoPerm        = errorf(classForbidden, "NOPERM")
	errNoScript      = errorf(classExpected, "NOSCRIPT No matching script. Please use EVAL")
	errValueTooLong  = errUnsupported("ERR value exceeds %d bytes", engine.MaxValueBytes)
	errTooManyKeys   = errUnsupported("ERR a command, script or transaction may use at most %d keys", engine.MaxKeysPerRequest)
	errTooManyValues = errUnsupported("ERR a command, script or transaction may set at most %d keys", engine.MaxLocksPerRequest)
	errOverflow      = errors.New("ERR increment or decrement would overflow")
	errTooManySteps  = errUnsupported("ERR this transaction takes too many steps")
	errContended     = errorf(classLimited, "TRYAGAIN the command was not executed because of contention on its keys")
	errTokenLost     = errors.New("ERR the keys were changed, but the token is unknown: either a new key has already been removed, " +
		"or the script's changes depend on the token. Acquire the lock again")
	// errInDoubt and errNoLeader are the prefixes for requests that ran out of time. More clients retry after LOADING than after
	// TRYAGAIN, so LOADING is used only when a retry is safe.
	errInDoubt  = errorf(classUnavailable, "TRYAGAIN the command may have taken effect, but no leader has confirmed it")
	errNoLeader = errorf(classUnavailable, "LOADING the command was not executed, try again")
	// errMoving and errMoved must not start with MOVED or ASK, which clients treat as Redis Cluster redirects.
	errMoving = errorf(classUnavailable, "LOADING the command was not executed")
	errMoved  = errorf(classUnavailable, "LOADING the command was not executed because the keys have moved to another cluster")
	// errNoCapacityForReply is sent when commands were executed but their replies exceed the principal's
	// memory limit.
	errNoCapacityForReply = errorf(classLimited,
		"TRYAGAIN the command may have taken effect, but your principal has no memory left for the reply")
	// errStopping is sent before closing a connection so that the client fails over to another node.
	errStopping = errorf(classUnavailable, "LOADING this node is not serving requests: try another node")
	errTimeout  = fmt.Errorf("no response from the leader within %v", commandTimeout)
)

// classifiedError is an error with a class other than classInvalid. Errors that wrap it inherit the class.
type classifiedError struct {
	error
	class lua.ErrorClass
}

func errorf(class lua.ErrorClass, format string, args ...any) error {
	return &classifiedError{fmt.Errorf(format, args...), class}
}

func classOf(err error) lua.ErrorClass {
	if e, ok := errors.AsType[*classifiedError](err); ok {
		return e.class
	}
	if e, ok := errors.AsType[*lua.AbortError](err); ok {
		return e.ErrorClass
	}
	if _, ok := errors.AsType[*limitError](err); ok {
		return classLimited
	}
	return classInvalid
}

func errUnsupported(format string, args ...any) error {
	return errorf(classUnsupported, "%s: %s", fmt.Sprintf(format, args...), onlyLocks)
}

func errArity(name string) error {
	return fmt.Errorf("ERR wrong number of arguments for '%s' command", strings.ToLower(name))
}

func errUnknown(class lua.ErrorClass, kind, name string) error {
	return errorf(class, "ERR unknown %s '%.64s': %s", kind, strings.ToValidUTF8(name, "?"), onlyLocks)
}

// Suggested alternatives for lock libraries that depend on unsupported Redis features.
const (
	listsHint = "Libraries that use lists to wake waiters cannot release their locks: " +
		"replace python-redis-lock with redis-py's Lock"
	messagesHint = "Libraries that use pub/sub to wake waiters cannot release their locks: replace redis-lock-py with " +
		"redis-py's Lock, simple-redis-mutex with redis-semaphore's Mutex, and Spring's PUB_SUB_LOCK with SPIN_LOCK"
	hashesHint     = "Hashes are not supported: replace Redisson locks with ShedLock or HTTP API leases"
	sortedSetsHint = "Sorted sets are not supported: replace Symfony Lock with HTTP API leases, " +
		"and redis-semaphore's Semaphore with the Lockstep client"
	clusterHint = "Redis Cluster is not supported: use a Sentinel client"
)

// errUnknownCommand returns an unknown command error. It suggests an alternative if a known lock
// library uses the command.
func errUnknownCommand(name string) error {
	err := errUnknown(classUnknownCommand, "command", name)
	switch {
	case option(name, "lpush", "rpush", "blpop", "brpop") != "":
		return fmt.Errorf("%w. %s", err, listsHint)
	case option(name, "publish", "spublish", "ssubscribe") != "":
		return fmt.Errorf("%w. %s", err, messagesHint)
	case option(name, "hset", "hget", "hexists", "hincrby") != "":
		return fmt.Errorf("%w. %s", err, hashesHint)
	case option(name, "zadd", "zscore", "zremrangebyscore") != "":
		return fmt.Errorf("%w. %s", err, sortedSetsHint)
	case is(name, "cluster"):
		return fmt.Errorf("%w. %s", err, clusterHint)
	}
	return err
}

func errBlocked(path string) error {
	return errorf(classConflict, "ERR the lock is in use through another protocol: run `lockstep explain %s` for details",
		prose.ShellArg(path, "PATH"))
}

// errRejected converts a rejection to a Redis error.
func errRejected(r *lockstepv1.Rejection) error {
	switch reason := r.GetReason(); {
	case reason == lockstepv1.Reason_REASON_FORBIDDEN && r.GetPermission() == "force":
		return errorf(classForbidden, "NOPERM the key belongs to another principal: %s", r.GetDetail())
	case reason == lockstepv1.Reason_REASON_FORBIDDEN:
		return fmt.Errorf("%w %s", errNoPerm, r.GetDetail())
	case reason == lockstepv1.Reason_REASON_HELD:
		return errorf(classConflict,
			"ERR the key cannot be overwritten while a client using another protocol is waiting for its lock: delete the key")
	case reason == lockstepv1.Reason_REASON_LEASE_ENDED:
		return errorf(classConflict, "ERR the key has expired or the cluster was restored: stop the protected work and delete the key. "+
			"If it is a fencing counter, read docs/guides/migrate-from-redis.md first")
	case reason == lockstepv1.Reason_REASON_MOVING:
		return fmt.Errorf("%w: %s", errMoving, r.GetDetail())
	case reason == lockstepv1.Reason_REASON_MOVED:
		return fmt.Errorf("%w: use the Redis port of cluster %s, which runs on %s",
			errMoved, r.GetCluster(), strings.Join(r.GetAddresses(), ", "))
	case reason == lockstepv1.Reason_REASON_QUOTA, reason == lockstepv1.Reason_REASON_RESOURCE_EXHAUSTED:
		return errorf(classLimited, "ERR %s", r.GetDetail())
	case reason == lockstepv1.Reason_REASON_REVOKED:
		return errorf(classConflict, "ERR %s", r.GetDetail())
	default:
		return errors.New("ERR " + r.GetDetail())
	}
}
