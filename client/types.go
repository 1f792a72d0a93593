package client

import (
	"cmp"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"lockstep/internal/logpos"
)

// SessionID identifies a session within an epoch. Valid IDs are nonzero.
type SessionID uint64

// OwnerID identifies a lock owner within a session. Valid IDs are nonzero. Different owners exclude
// each other even in the same process, while an owner can reenter a lock it holds.
type OwnerID uint64

// WaiterID identifies a queued request within an epoch. Valid IDs are nonzero.
type WaiterID uint64

// Token is a fencing token. Tokens increase with every new grant of a lock. They are encoded as
// decimal strings in JSON, because large JSON numbers can lose precision.
type Token uint64

// String returns the token in decimal.
func (t Token) String() string { return strconv.FormatUint(uint64(t), 10) }

// MarshalText implements encoding.TextMarshaler.
func (t Token) MarshalText() ([]byte, error) { return strconv.AppendUint(nil, uint64(t), 10), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (t *Token) UnmarshalText(text []byte) error {
	n, err := strconv.ParseUint(string(text), 10, 64)
	if err != nil {
		return newInvalidError("", "token %q is not a number", text)
	}
	*t = Token(n)
	return nil
}

// LogTime is a timestamp in the cluster's replicated log. It is unrelated to wall-clock time, so only
// differences between log times are meaningful.
type LogTime time.Duration

// Sub returns the duration t-u.
func (t LogTime) Sub(u LogTime) time.Duration { return time.Duration(t - u) }

// Position is an opaque point in a cluster's history. Pass it to [WatchAfter] to resume a watch. The
// zero Position precedes all others. Discard saved positions if you recreate a cluster from empty disks,
// because a watch can only detect them until the new cluster's log reaches them.
type Position logpos.Position

// Compare returns -1, 0 or +1 if p is before, equal to or after q. Both must come from the same
// cluster and epoch.
func (p Position) Compare(q Position) int { return logpos.Position(p).Compare(logpos.Position(q)) }

// Cluster returns the name of the cluster that the position belongs to, or "" outside a federation.
func (p Position) Cluster() string { return p.logID().Cluster }

func (p Position) logID() logID { return logID(logpos.Position(p).LogID()) }

// String returns the position in the format accepted by [ParsePosition].
func (p Position) String() string {
	at := logpos.Position(p)
	text := strconv.FormatUint(at.Index(), 10)
	if at.Ordinal() != ^uint32(0) {
		text += fmt.Sprintf(".%d", at.Ordinal())
	}
	if epoch := at.LogID().Epoch; epoch != 0 {
		text += fmt.Sprintf("-%d", epoch)
	}
	if p.Cluster() != "" {
		text += "@" + p.Cluster()
	}
	return text
}

// ParsePosition parses the result of String.
func ParsePosition(s string) (Position, error) {
	rest, cluster, _ := strings.Cut(s, "@")
	rest, epoch, epochErr := cutNumericSuffix(rest, "-", 0)
	rest, n, nErr := cutNumericSuffix(rest, ".", math.MaxUint32)
	index, err := strconv.ParseUint(rest, 10, 64)
	if cmp.Or(epochErr, nErr, err) != nil || n > math.MaxUint32 {
		return Position{}, newInvalidError("", "invalid position %q: expected a position from a watch or listing, such as 1042.1", s)
	}
	return Position(logpos.NewPosition(index, uint32(n)).WithLogID(logpos.LogID{Cluster: cluster, Epoch: epoch})), nil
}

// cutNumericSuffix splits s at sep and parses the number after it. If s has no sep, the number is fallback.
func cutNumericSuffix(s, sep string, fallback uint64) (before string, n uint64, err error) {
	before, digits, found := strings.Cut(s, sep)
	if !found {
		return s, fallback, nil
	}
	n, err = strconv.ParseUint(digits, 10, 64)
	return before, n, err
}

// MarshalText implements encoding.TextMarshaler.
func (p Position) MarshalText() ([]byte, error) { return []byte(p.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (p *Position) UnmarshalText(text []byte) error {
	q, err := ParsePosition(string(text))
	if err != nil {
		return err
	}
	*p = q
	return nil
}

// Mode is the mode in which a lock is held. The values match lockstep.v1.Mode.
type Mode uint8

const (
	// ModeIntentShared (IS) signals the intent to acquire shared locks on descendants.
	ModeIntentShared Mode = 1
	// ModeIntentExclusive (IX) signals the intent to acquire exclusive locks on descendants.
	ModeIntentExclusive Mode = 2
	// ModeSharedIntentExclusive (SIX) combines ModeShared and ModeIntentExclusive.
	ModeSharedIntentExclusive Mode = 4
	// ModeShared (S) allows other shared holders.
	ModeShared Mode = 3
	// ModeExclusive (X) allows no other holders.
	ModeExclusive Mode = 5
	// ModePermit is the mode for semaphore permits. See WithPermits.
	ModePermit Mode = 6
)

var modeNames = []string{
	ModeIntentShared: "intent-shared", ModeIntentExclusive: "intent-exclusive", ModeShared: "shared",
	ModeSharedIntentExclusive: "shared-intent-exclusive", ModeExclusive: "exclusive", ModePermit: "permit",
}

// String returns the mode's name.
func (m Mode) String() string { return enumName(modeNames, "mode", uint8(m)) }

// modeAccessBits returns the access that a mode grants, as a bit set. It returns 0 for an unknown mode.
func modeAccessBits(m Mode) uint8 {
	const readSome, readAll, changeSome, changeAll = 1, 2, 4, 8
	switch m {
	case ModeIntentShared:
		return readSome
	case ModeIntentExclusive:
		return readSome | changeSome
	case ModeShared:
		return readSome | readAll
	case ModeSharedIntentExclusive:
		return readSome | readAll | changeSome
	case ModeExclusive:
		return readSome | readAll | changeSome | changeAll
	case ModePermit:
		return 0 // permits grant no read or write access
	default:
		return 0
	}
}

func strongestCommonMode(a, b Mode) Mode {
	for m := ModeIntentShared; m <= ModeExclusive; m++ {
		if modeAccessBits(m) == modeAccessBits(a)&modeAccessBits(b) {
			return m
		}
	}
	return 0
}

// Covers reports whether m permits everything that o permits.
func (m Mode) Covers(o Mode) bool {
	return modeAccessBits(m)|modeAccessBits(o) == modeAccessBits(m) && modeAccessBits(o) != 0
}

// ParseMode parses a mode's name, or its usual abbreviation: IS, IX, S, SIX, X.
func ParseMode(s string) (Mode, error) {
	letters := [...]string{
		ModeIntentShared: "IS", ModeIntentExclusive: "IX", ModeShared: "S", ModeSharedIntentExclusive: "SIX", ModeExclusive: "X",
	}
	for m := ModeIntentShared; m <= ModeExclusive; m++ {
		if s == m.String() || strings.EqualFold(s, letters[m]) {
			return m, nil
		}
	}
	return 0, newInvalidError("", "unknown mode %q: must be IS, IX, S, SIX or X", s)
}

// MarshalText implements encoding.TextMarshaler.
func (m Mode) MarshalText() ([]byte, error) { return []byte(m.String()), nil }

// State is a session's state, as seen by its client or recorded in the log.
type State uint8

const (
	// StateAlive means that the session is valid.
	StateAlive State = 1
	// StateJeopardy means that the session is invalid but may still recover with its locks.
	StateJeopardy State = 2
	// StateExpired means that the session has ended and cannot recover.
	StateExpired State = 3
)

var stateNames = []string{StateAlive: "ALIVE", StateJeopardy: "JEOPARDY", StateExpired: "EXPIRED"}

// String returns the state's name in uppercase.
func (s State) String() string { return enumName(stateNames, "STATE", uint8(s)) }

// MarshalText implements encoding.TextMarshaler.
func (s State) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// LockState is the state of a lock. The values match lockstep.v1.LockState.
type LockState uint8

const (
	// LockFree means that the lock has no holders, waiters or lock delay.
	LockFree LockState = 1
	// LockHeld means that the lock has holders. It may also have waiters.
	LockHeld LockState = 2
	// LockQueued means that the lock has no holders and no lock delay, but its waiters are blocked, for
	// example by the holder of a parent lock.
	LockQueued LockState = 3
	// LockDelayed means that the lock has no holders but is blocked by a lock delay.
	LockDelayed LockState = 4
)

var lockStateNames = []string{LockFree: "FREE", LockHeld: "HELD", LockQueued: "QUEUED", LockDelayed: "DELAYED"}

// String returns the state's name in uppercase.
func (s LockState) String() string { return enumName(lockStateNames, "STATE", uint8(s)) }

// MarshalText implements encoding.TextMarshaler.
func (s LockState) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// enumName returns names[n], or a placeholder of the form "other(n)" if n has no name.
func enumName(names []string, other string, n uint8) string {
	if int(n) < len(names) && names[n] != "" {
		return names[n]
	}
	return fmt.Sprintf("%s(%d)", other, n)
}
