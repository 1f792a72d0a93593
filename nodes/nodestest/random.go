package nodestest

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine/authz"
)

// SampleACLRules returns ACL rules with a variety of permissions on the paths that RequestGenerator uses. The
// principal "safe" only has access to /safe, which it never uses.
func SampleACLRules() []*lockstepv1.AccessRule {
	allow := func(principal, path string, permissions authz.Permissions) *lockstepv1.AccessRule {
		return &lockstepv1.AccessRule{Principal: principal, Path: path, Permissions: uint32(permissions)}
	}
	return []*lockstepv1.AccessRule{
		allow("ops", "/", authz.Admin), allow("reader", "/", authz.Read), allow("safe", "/safe", authz.Acquire),
		allow("team", "/team", authz.Admin), allow("user", "/team/a", authz.Acquire), allow("user", "/user", authz.Acquire|authz.Value),
	}
}

// RequestGenerator generates requests of every type. Most fields get plausible values in order to
// create contention, and some get invalid ones. It fills in fields by reflection, so it covers new
// request types automatically.
type RequestGenerator struct {
	*rand.Rand
	// SessionSecret is the secret of the client's session.
	SessionSecret         []byte
	session, lastSequence uint64
	// seenIDs holds numbers from recent responses, such as tokens and waiter IDs.
	seenIDs []uint64
	// allowInvalid and isSemaphore apply to the request that is being generated.
	allowInvalid, isSemaphore bool
}

// SetSession switches to a newly opened session and resets the sequence number.
func (r *RequestGenerator) SetSession(session uint64) { r.session, r.lastSequence = session, 0 }

// NextHeader returns the header of the session's next request.
func (r *RequestGenerator) NextHeader() *lockstepv1.RequestHeader {
	r.lastSequence++
	return &lockstepv1.RequestHeader{Session: r.session, Sequence: r.lastSequence, AckedThrough: r.lastSequence - 1}
}

const maxSeenIDs = 64

// RecordSeenID records a token or ID from a response, so that later requests can refer to it.
func (r *RequestGenerator) RecordSeenID(n uint64) {
	r.seenIDs = append(r.seenIDs, n)
	r.seenIDs = r.seenIDs[max(0, len(r.seenIDs)-maxSeenIDs):]
}

// NextRequest returns a random request. The caller must set its ID.
func (r *RequestGenerator) NextRequest() *lockstepv1.ClientFrame {
	f := new(lockstepv1.ClientFrame)
	body := f.ProtoReflect().Descriptor().Oneofs().ByName("body").Fields()
	kind := body.Get(r.IntN(body.Len()))
	switch {
	case r.IntN(3) == 0:
		kind = body.ByName("acquire")
	case r.IntN(20) > 0 && kind.Name() == "end_session": // end the session rarely, since it then has to be reopened
		kind = body.ByName("release")
	}
	r.allowInvalid, r.isSemaphore = r.IntN(4) == 0, r.IntN(6) == 0
	r.setField(f.ProtoReflect(), kind, 0)
	if a := f.GetAcquire(); a != nil && !r.allowInvalid {
		slices.SortFunc(a.AdditionalLocks, func(x, y *lockstepv1.LockRequest) int { return strings.Compare(x.GetPath(), y.GetPath()) })
		a.AdditionalLocks = slices.CompactFunc(a.GetAdditionalLocks(),
			func(x, y *lockstepv1.LockRequest) bool { return x.GetPath() == y.GetPath() })
		a.AdditionalLocks = slices.DeleteFunc(a.GetAdditionalLocks(), func(x *lockstepv1.LockRequest) bool { return x.GetPath() <= a.GetPath() })
	}
	if m := f.GetChangeKeys(); m != nil && !r.allowInvalid {
		m.Secret, m.Keys = fmt.Appendf(nil, "%16d", r.IntN(50)), []*lockstepv1.KeyChange{r.randomKeyChange()}
	}
	return f
}

// randomKeyChange returns a valid key change, which random fields would rarely produce. The token
// is usually wrong.
func (r *RequestGenerator) randomKeyChange() *lockstepv1.KeyChange {
	k := &lockstepv1.KeyChange{
		Path:          pickRandom(r, "/team/a", "/team/a/key", "/user/key", "/key"),
		ExpectedToken: pickRandom(r, 0, r.randomNumber("token", false /* invalid */)),
		Action:        lockstepv1.KeyAction_KEY_ACTION_PUT, HoldNs: r.randomDuration("hold_ns", false /* invalid */),
	}
	if k.GetExpectedToken() != 0 {
		k.Action = lockstepv1.KeyAction(r.IntN(len(lockstepv1.KeyAction_name)))
	}
	return k
}

// IsSessionLost reports whether a rejection means that the client must open a new session.
func (r *RequestGenerator) IsSessionLost(reason lockstepv1.Reason) bool {
	return reason == lockstepv1.Reason_REASON_SESSION_UNKNOWN || reason == lockstepv1.Reason_REASON_SESSION_EXPIRED
}

// FillMessage populates m with random values.
func (r *RequestGenerator) FillMessage(m proto.Message) {
	r.allowInvalid = r.IntN(2) == 0
	r.fillFields(m.ProtoReflect(), 0)
}

func (r *RequestGenerator) fillFields(m protoreflect.Message, depth int) {
	fields := m.Descriptor().Fields()
	for i := range m.Descriptor().Oneofs().Len() {
		if oneof := m.Descriptor().Oneofs().Get(i); !oneof.IsSynthetic() {
			r.setField(m, oneof.Fields().Get(r.IntN(oneof.Fields().Len())), depth)
		}
	}
	for i := range fields.Len() {
		field := fields.Get(i)
		oneof := field.ContainingOneof()
		if oneof != nil && !oneof.IsSynthetic() || r.allowInvalid && r.IntN(6) == 0 || field.HasOptionalKeyword() && r.IntN(2) == 0 {
			continue
		}
		r.setField(m, field, depth)
	}
}

const maxMessageDepth = 4

func (r *RequestGenerator) setField(m protoreflect.Message, field protoreflect.FieldDescriptor, depth int) {
	switch {
	case field.IsList():
		list := m.Mutable(field).List()
		for range max(0, r.IntN(6)-3) {
			if field.Message() == nil {
				list.Append(r.randomScalar(field))
			} else if depth < maxMessageDepth {
				r.fillFields(list.AppendMutable().Message(), depth+1)
			}
		}
	case field.Message() != nil:
		if inner := m.Mutable(field).Message(); depth < maxMessageDepth {
			r.fillFields(inner, depth+1)
		}
	default:
		m.Set(field, r.randomScalar(field))
	}
}

func (r *RequestGenerator) randomScalar(field protoreflect.FieldDescriptor) protoreflect.Value {
	name, invalid := string(field.Name()), r.allowInvalid && r.IntN(3) == 0
	switch field.Kind() { //nolint:exhaustive // the protocol uses no other kinds
	case protoreflect.StringKind:
		return protoreflect.ValueOfString(r.randomString(name, invalid))
	case protoreflect.BytesKind:
		switch {
		case invalid:
			return protoreflect.ValueOfBytes(make([]byte, pickRandom(r, 0, 1, 4097)))
		case name == "secret" && strings.HasSuffix(string(field.Parent().Name()), "Lease"):
			return protoreflect.ValueOfBytes(append(slices.Clone(r.SessionSecret), byte(r.IntN(4))))
		case name == "secret":
			return protoreflect.ValueOfBytes(r.SessionSecret)
		}
		return protoreflect.ValueOfBytes(make([]byte, pickRandom(r, 0, 8, 4096)))
	case protoreflect.BoolKind:
		return protoreflect.ValueOfBool(r.IntN(4) == 0)
	case protoreflect.EnumKind:
		return protoreflect.ValueOfEnum(r.randomEnum(name, invalid))
	case protoreflect.Int64Kind:
		return protoreflect.ValueOfInt64(r.randomDuration(name, invalid))
	case protoreflect.Uint32Kind:
		return protoreflect.ValueOfUint32(uint32(r.randomNumber(name, invalid)))
	case protoreflect.DoubleKind:
		return protoreflect.ValueOfFloat64(float64(r.randomNumber(name, invalid)))
	default:
		return protoreflect.ValueOfUint64(r.randomNumber(name, invalid))
	}
}

func (r *RequestGenerator) randomString(name string, invalid bool) string {
	isPath := strings.Contains(name, "path") || name == "prefix" || name == "namespace"
	switch {
	case isPath && invalid:
		return pickRandom(r, "", "/", "//", "/team/", "/team\x00", "/é", "/team/../user", strings.Repeat("/x", 32), strings.Repeat("/y", 2048))
	case isPath:
		return pickRandom(r, "/team", "/team/a", "/team/a/b", "/team/a/b/c", "/team/b", "/team-x", "/user", "/user/a", "/user/a/b", "/user/b")
	case invalid:
		return pickRandom(r, "te*", "n1", "n9", "n9:1", "granted", strings.Repeat("z", 300))
	default:
		return pickRandom(r, "", "user", "team")
	}
}

func (r *RequestGenerator) randomEnum(name string, invalid bool) protoreflect.EnumNumber {
	switch {
	case invalid:
		return pickRandom[protoreflect.EnumNumber](r, -1, 0, 9, 300)
	case name == "mode" && r.isSemaphore:
		return protoreflect.EnumNumber(lockstepv1.Mode_MODE_PERMIT)
	default:
		return protoreflect.EnumNumber(1 + r.IntN(5))
	}
}

// randomDuration returns a random duration. -1 means unlimited.
func (r *RequestGenerator) randomDuration(name string, invalid bool) int64 {
	switch {
	case invalid:
		return pickRandom[int64](r, -2, 1, 1<<62, -1<<63)
	case name == "ttl_ns":
		return int64(time.Minute)
	case name == "grace_ns":
		return int64(30 * time.Second)
	case name == "wait_ns" || name == "max_staleness_ns":
		return pickRandom(r, 0, -1, -1, int64(time.Second))
	default:
		return pickRandom(r, 0, 0, int64(time.Second), int64(time.Minute))
	}
}

func (r *RequestGenerator) randomNumber(name string, invalid bool) uint64 {
	if invalid {
		return pickRandom[uint64](r, 0, 1<<31, 1<<32-1, 1<<62, 1<<64-1)
	}
	switch name {
	case "session":
		if r.IntN(8) == 0 {
			return uint64(1 + r.IntN(6)) // another client's session
		}
		return r.session
	case "sequence":
		r.lastSequence++
		return r.lastSequence
	case "acked_through":
		return max(1, r.lastSequence) - 1
	case "owner":
		return uint64(1 + r.IntN(30))
	case "permits", "total_permits":
		if !r.isSemaphore {
			return 0
		}
		return map[string]uint64{"permits": 2, "total_permits": 3}[name]
	case "token", "expected_token", "above_token", "target_sequence", "after_waiter", "if_version", "index",
		"revocation_number", "drain_number", "fencing_number", "route_version":
		if len(r.seenIDs) > 0 {
			return r.seenIDs[r.IntN(len(r.seenIDs))]
		}
	}
	return uint64(r.IntN(5))
}

func pickRandom[T any](r *RequestGenerator, from ...T) T { return from[r.IntN(len(from))] }
