package plan

import (
	"time"

	"lockstep/chaos/planfield"
)

// AcquireRedisKeys acquires Redis keys, writes to their resources while they are valid, and deletes them.
type AcquireRedisKeys struct {
	// The step uses KeyCount consecutive keys, starting at FirstKey. See RedisKeyPath.
	FirstKey, KeyCount int
	TTL                time.Duration
	// MaxWait is how long the worker polls for the keys. Timeout is how long it waits for each reply.
	MaxWait, Timeout time.Duration
	// AcquireCycles is the number of consecutive acquisitions. Several repeating workers create a hot key.
	AcquireCycles int
	// UseScript uses a Lua script that returns the tokens, even for a single key. The default is SET NX
	// followed by LOCKSTEP.TOKEN.
	UseScript bool
	// RotateNodes sends each command to the next node. Otherwise the worker stays with a node until
	// a command fails.
	RotateNodes bool
	// If Reacquire is set, the worker tries to reacquire the keys with the same value, like an application
	// that uses a constant value.
	Reacquire bool
	// HoldFor and WriteInterval are the same as in Acquire. ExtendTo, if nonzero, replaces the TTL
	// halfway through. Generated plans never use Forever, because a crash would leak the keys.
	HoldFor, WriteInterval, ExtendTo time.Duration
	// LateWriteDelay is a pause after HoldFor. The worker then writes once more, even if the keys
	// are no longer valid.
	LateWriteDelay time.Duration
	// LetExpire lets the keys expire instead of deleting them.
	LetExpire bool
}

// RedisKeyPath returns the lock path for a key. The last segment is the key name.
func RedisKeyPath(number int) string { return numberedName("/redis/0/k", number) }

func (k *AcquireRedisKeys) fields() []planfield.Field {
	return []planfield.Field{
		planfield.Int("first", &k.FirstKey, 0, 1000, 0),
		planfield.Int("count", &k.KeyCount, 1, maxLocksPerRequest, 1),
		planfield.Duration("ttl", &k.TTL, time.Millisecond, maxDurationFieldValue, time.Second),
		planfield.Duration("wait", &k.MaxWait, 0, maxDurationFieldValue, 0),
		planfield.Duration("timeout", &k.Timeout, time.Millisecond, maxDurationFieldValue, 3*time.Second),
		planfield.Int("times", &k.AcquireCycles, 1, 1000, 1),
		planfield.Bool("script", &k.UseScript), planfield.Bool("roams", &k.RotateNodes), planfield.Bool("again", &k.Reacquire),
		planfield.Duration("keep", &k.HoldFor, 0, maxDurationFieldValue, 0),
		planfield.Duration("act", &k.WriteInterval, 0, maxDurationFieldValue, 0),
		durationOrForeverField("extend", &k.ExtendTo, 0),
		planfield.Duration("late", &k.LateWriteDelay, 0, maxDurationFieldValue, 0),
		planfield.Bool("abandons", &k.LetExpire),
	}
}
