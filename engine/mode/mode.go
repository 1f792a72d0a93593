package mode

// Mode is a lock mode. The first five come from Gray, Lorie, Putzolu and Traiger, "Granularity of
// Locks in a Shared Data Base" (1975). The sixth implements semaphores.
type Mode uint8

const (
	// IntentShared (IS) signals the intent to acquire shared locks on descendants.
	IntentShared Mode = 1
	// IntentExclusive (IX) signals the intent to acquire exclusive locks on descendants.
	IntentExclusive Mode = 2
	// Shared (S) allows other readers on the lock and its descendants.
	Shared Mode = 3
	// SharedIntentExclusive (SIX) combines Shared and IntentExclusive.
	SharedIntentExclusive Mode = 4
	// Exclusive (X) allows no other holders.
	Exclusive Mode = 5
	// Permit is the mode for semaphores. The number of available permits is checked separately from mode
	// compatibility.
	Permit Mode = 6
)

// MaxMode is the largest mode number.
const MaxMode = 6

// compatibleModes maps each mode to the set of modes that can be held alongside it.
//
// When adding a mode, update all of the following:
//   - this package: the constants, MaxMode, the two tables, All, String and Intent. A Set has room
//     for seven modes.
//   - package engine: the names in state.go, and a ClusterVersion below which the engine rejects the mode.
//     Lock records store one token per mode, so snapshots need a new snapshotVersion.
//   - the protocol: Mode in api/lockstep/v1/lock.proto, with the same number
//   - the client: the constants, modeNames, permissions, common and ParseMode in client/types.go, intent and excludes in
//     client/lock_do.go, and the modes in the help and the errors of `lockstep lock` and `convert`
//   - the oracles: linearizability/history/mode.go, which must not import this package
//   - the simulated workload: Mode in chaos/plan, with the same number, and the workload generator
//   - the specification: Modes, CompatibleModes and Intent in tla/LockEngine.tla, CompatibleModes in
//     tla/MultiLock.tla, and modes in tla/locktrace.mjs
//   - the matrix in docs/reference/semantics.md
var compatibleModes = [MaxMode + 1]Set{
	IntentShared:          SetOf(IntentShared, IntentExclusive, Shared, SharedIntentExclusive, Permit),
	IntentExclusive:       SetOf(IntentShared, IntentExclusive, Permit),
	Shared:                SetOf(IntentShared, Shared),
	SharedIntentExclusive: SetOf(IntentShared),
	Exclusive:             0,
	Permit:                SetOf(IntentShared, IntentExclusive, Permit),
}

// combinedModeTable maps two modes to the weakest mode that is at least as strong as both. Shared and IntentExclusive are
// the only pair that yields a third mode. Permit can be joined only with the intent modes.
var combinedModeTable = [MaxMode + 1][MaxMode + 1]Mode{
	IntentShared:          {0, IntentShared, IntentExclusive, Shared, SharedIntentExclusive, Exclusive, Permit},
	IntentExclusive:       {0, IntentExclusive, IntentExclusive, SharedIntentExclusive, SharedIntentExclusive, Exclusive, Permit},
	Shared:                {0, Shared, SharedIntentExclusive, Shared, SharedIntentExclusive, Exclusive, 0},
	SharedIntentExclusive: {0, SharedIntentExclusive, SharedIntentExclusive, SharedIntentExclusive, SharedIntentExclusive, Exclusive, 0},
	Exclusive:             {0, Exclusive, Exclusive, Exclusive, Exclusive, Exclusive, 0},
	Permit:                {0, Permit, Permit, 0, 0, 0, Permit},
}

// All contains every mode.
var All = SetOf(IntentShared, IntentExclusive, Shared, SharedIntentExclusive, Exclusive, Permit)

// Valid reports whether the mode exists.
func (m Mode) Valid() bool { return m <= MaxMode && All.Has(m) }

// String returns the mode's user-facing name.
func (m Mode) String() string {
	switch m {
	case IntentShared:
		return "intent-shared"
	case IntentExclusive:
		return "intent-exclusive"
	case Shared:
		return "shared"
	case SharedIntentExclusive:
		return "shared-intent-exclusive"
	case Exclusive:
		return "exclusive"
	case Permit:
		return "permit"
	default:
		return "invalid"
	}
}

// Compatible reports whether different owners may hold a and b at the same time.
func Compatible(a, b Mode) bool { return compatibleModes[a].Has(b) }

// Join returns the weakest mode that is at least as strong as both a and b, or 0 if there is none.
func Join(a, b Mode) Mode { return combinedModeTable[a][b] }

// Covers reports whether a is at least as strong as b.
func Covers(a, b Mode) bool { return combinedModeTable[a][b] == a }

// Intent returns the intent mode that a grant in mode m places on its ancestors.
func Intent(m Mode) Mode {
	if m == IntentShared || m == Shared {
		return IntentShared
	}
	return IntentExclusive
}

// CompatibleWithAll reports whether m is compatible with every mode of the set.
func CompatibleWithAll(m Mode, others Set) bool { return others&^compatibleModes[m] == 0 }

// Incompatible returns the modes that m is not compatible with.
func Incompatible(m Mode) Set { return All &^ compatibleModes[m] }
