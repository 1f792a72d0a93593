package protoconv

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
)

// Fields marked "=-" below are set by the caller of Command, which also normalizes run IDs.
//
//lockstep:copy fromTakePermits(*lockstepv1.TakePermits) *engine.TakePermits Principal=- RequestHash=-
//lockstep:copy fromRateLimit(*lockstepv1.RateLimit) engine.RateLimit Key=hashLimiterKey(Key)
//lockstep:copy fromResetLimiter(*lockstepv1.ResetLimiter) *engine.ResetLimiter Principal=- RequestHash=- Key=-
//lockstep:copy fromStartRun(*lockstepv1.StartRun) *engine.StartRun Principal=- StartTime=- NonceHash=HashText(Nonce)
//lockstep:copy fromFinishRun(*lockstepv1.FinishRun) *engine.FinishRun Principal=- NonceHash=HashText(Nonce)
//lockstep:copy fromDeleteRun(*lockstepv1.DeleteRun) *engine.DeleteRun Principal=-
//lockstep:copy toRunStarted(*engine.RunStarted) *lockstepv1.StartRunResponse Nonce=-
//lockstep:copy toRunFinished(*engine.RunFinished) *lockstepv1.FinishRunResponse
//lockstep:copy Run(*engine.Run) *lockstepv1.Run

func postProcessFromResetLimiter(c *engine.ResetLimiter, m *lockstepv1.ResetLimiter) {
	c.Key = cmp.Or(m.GetKeyHash(), hashLimiterKey(m.GetKey()+string(m.GetBinaryKey())))
}

// hashLimiterKey hashes a limiter key. The empty key stays empty, because the engine reserves capacity for it.
func hashLimiterKey[T string | []byte](key T) string {
	if len(key) == 0 {
		return ""
	}
	return HashText(key)
}

// HashText hashes a limiter key or run nonce for storage in the log.
func HashText[T string | []byte](text T) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:engine.MaxHashStringBytes/2])
}

// RequestHash identifies a rate limit request for deduplication. The hash includes the principal and
// the limits, so reusing an ID for a different request cannot bypass the limit. For a reset, pass a
// single limit with only Path, Key and Period set.
func RequestHash(principal, id string, limits ...engine.RateLimit) [32]byte {
	data := appendLengthPrefixed(appendLengthPrefixed(make([]byte, 0, 256), principal), id)
	for _, l := range limits {
		data = appendLengthPrefixed(appendLengthPrefixed(data, l.Path), l.Key)
		for _, n := range [...]uint64{l.Rate, uint64(l.Period), l.Burst, l.Cost} {
			data = binary.AppendUvarint(data, n)
		}
	}
	return sha256.Sum256(data)
}

func appendLengthPrefixed(dst []byte, text string) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(text))), text...)
}
