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

// Cast returns ACL rules with a variety of permissions on the paths that Random generates. The
// principal "safe" only has access to /safe, which Random never generates.
func Cast() []*lockstepv1.AccessRule {
	allow := func(principal, path string, verbs authz.Permissions) *lockstepv1.AccessRule {
		return &lockstepv1.AccessRule{Principal: principal, Path: path, Permissions: uint32(verbs)}
	}
	return []*lockstepv1.AccessRule{
		allow("ops", "/", authz.Admin), allow("reader", "/", authz.Read), allow("safe", "/safe", authz.Acquire),
		allow("team", "/team", authz.Admin), allow("user", "/team/a", authz.Acquire), allow("user", "/user", authz.Acquire|authz.Value),
	}
}

// Random generates requests of every type. Most fields get plausible values in order to create contention, and
// some get invalid ones. It fills in fields by reflection, so it covers new request types automatically.
type Random struct {
	*rand.Rand
	// Secret is the secret of the client's session.
	Secret []byte
	// session is the client's session ID, and last is the sequence number of its most recent request.
	session, last uint64
	// seen holds numbers from recent responses, such as tokens and waiter IDs.
	seen []uint64
	// odd is true if the request being generated may have invalid fields. counting is true if it is a
	// semaphore request.
	odd, counting bool
}

// Begin switches to a newly opened session and resets the sequence number.
func (r *Random) Begin(session uint64) { r.session, r.last = session, 0 }

// Header returns the header of the session's next request.
func (r *Random) Header() *lockstepv1.RequestHeader {
	r.last++
	return &lockstepv1.RequestHeader{Session: r.session, Sequence: r.last, AckedThrough: r.last - 1}
}

// noticed is the capacity of Random.seen.
const noticed = 64

// Notice records a token or ID from a response, so that later requests can refer to it.
func (r *Random) Notice(n uint64) {
	r.seen = append(r.seen, n)
	r.seen = r.seen[max(0, len(r.seen)-noticed):]
}

// Request returns a random request. The caller must set its ID.
func (r *Random) Request() *lockstepv1.ClientFrame {
	f := new(lockstepv1.ClientFrame)
	body := f.ProtoReflect().Descriptor().Oneofs().ByName("body").Fields()
	kind := body.Get(r.IntN(body.Len()))
	switch {
	case r.IntN(3) == 0:
		kind = body.ByName("acquire")
	case r.IntN(20) > 0 && kind.Name() == "end_session": // end the session rarely, since it then has to be reopened
		kind = body.ByName("release")
	}
	r.odd, r.counting = r.IntN(4) == 0, r.IntN(6) == 0
	r.set(f.ProtoReflect(), kind, 0)
	if a := f.GetAcquire(); a != nil && !r.odd {
		slices.SortFunc(a.AdditionalLocks, func(x, y *lockstepv1.LockRequest) int { return strings.Compare(x.GetPath(), y.GetPath()) })
		a.AdditionalLocks = slices.CompactFunc(a.GetAdditionalLocks(),
			func(x, y *lockstepv1.LockRequest) bool { return x.GetPath() == y.GetPath() })
		a.AdditionalLocks = slices.DeleteFunc(a.GetAdditionalLocks(), func(x *lockstepv1.LockRequest) bool { return x.GetPath() <= a.GetPath() })
	}
	if m := f.GetChangeKeys(); m != nil && !r.odd {
		m.Secret, m.Keys = fmt.Appendf(nil, "%16d", r.IntN(50)), []*lockstepv1.KeyChange{r.keyChange()}
	}
	return f
}

// keyChange returns a valid key change, which random fields would rarely produce. The token is usually wrong.
func (r *Random) keyChange() *lockstepv1.KeyChange {
	k := &lockstepv1.KeyChange{
		Path: pick(r, "/team/a", "/team/a/key", "/user/key", "/key"), ExpectedToken: pick(r, 0, r.number("token", false /* odd */)),
		Action: lockstepv1.KeyAction_KEY_ACTION_PUT, HoldNs: r.span("hold_ns", false /* odd */),
	}
	if k.GetExpectedToken() != 0 {
		k.Action = lockstepv1.KeyAction(r.IntN(len(lockstepv1.KeyAction_name)))
	}
	return k
}

// Ended reports whether a rejection means that the client must open a new session.
func (r *Random) Ended(reason lockstepv1.Reason) bool {
	return reason == lockstepv1.Reason_REASON_SESSION_UNKNOWN || reason == lockstepv1.Reason_REASON_SESSION_EXPIRED
}

// Fill populates m with random values.
func (r *Random) Fill(m proto.Message) {
	r.odd = r.IntN(2) == 0
	r.fill(m.ProtoReflect(), 0)
}

func (r *Random) fill(m protoreflect.Message, depth int) {
	fields := m.Descriptor().Fields()
	for i := range m.Descriptor().Oneofs().Len() {
		if one := m.Descriptor().Oneofs().Get(i); !one.IsSynthetic() {
			r.set(m, one.Fields().Get(r.IntN(one.Fields().Len())), depth)
		}
	}
	for i := range fields.Len() {
		field := fields.Get(i)
		one := field.ContainingOneof()
		if one != nil && !one.IsSynthetic() || r.odd && r.IntN(6) == 0 || field.HasOptionalKeyword() && r.IntN(2) == 0 {
			continue
		}
		r.set(m, field, depth)
	}
}

// maxDepth limits the nesting of recursive messages.
const maxDepth = 4

func (r *Random) set(m protoreflect.Message, field protoreflect.FieldDescriptor, depth int) {
	switch {
	case field.IsList():
		list := m.Mutable(field).List()
		for range max(0, r.IntN(6)-3) {
			if field.Message() == nil {
				list.Append(r.scalar(field))
			} else if depth < maxDepth {
				r.fill(list.AppendMutable().Message(), depth+1)
			}
		}
	case field.Message() != nil:
		if inner := m.Mutable(field).Message(); depth < maxDepth {
			r.fill(inner, depth+1)
		}
	default:
		m.Set(field, r.scalar(field))
	}
}

func (r *Random) scalar(field protoreflect.FieldDescriptor) protoreflect.Value {
	name, odd := string(field.Name()), r.odd && r.IntN(3) == 0
	switch field.Kind() { //nolint:exhaustive // the protocol uses no other kinds
	case protoreflect.StringKind:
		return protoreflect.ValueOfString(r.text(name, odd))
	case protoreflect.BytesKind:
		switch {
		case odd:
			return protoreflect.ValueOfBytes(make([]byte, pick(r, 0, 1, 4097)))
		case name == "secret" && strings.HasSuffix(string(field.Parent().Name()), "Lease"):
			return protoreflect.ValueOfBytes(append(slices.Clone(r.Secret), byte(r.IntN(4))))
		case name == "secret":
			return protoreflect.ValueOfBytes(r.Secret)
		}
		return protoreflect.ValueOfBytes(make([]byte, pick(r, 0, 8, 4096)))
	case protoreflect.BoolKind:
		return protoreflect.ValueOfBool(r.IntN(4) == 0)
	case protoreflect.EnumKind:
		return protoreflect.ValueOfEnum(r.enum(name, odd))
	case protoreflect.Int64Kind:
		return protoreflect.ValueOfInt64(r.span(name, odd))
	case protoreflect.Uint32Kind:
		return protoreflect.ValueOfUint32(uint32(r.number(name, odd)))
	case protoreflect.DoubleKind:
		return protoreflect.ValueOfFloat64(float64(r.number(name, odd)))
	default:
		return protoreflect.ValueOfUint64(r.number(name, odd))
	}
}

func (r *Random) text(name string, odd bool) string {
	isPath := strings.Contains(name, "path") || name == "prefix" || name == "namespace"
	switch {
	case isPath && odd:
		return pick(r, "", "/", "//", "/team/", "/team\x00", "/é", "/team/../user", strings.Repeat("/x", 32), strings.Repeat("/y", 2048))
	case isPath:
		return pick(r, "/team", "/team/a", "/team/a/b", "/team/a/b/c", "/team/b", "/team-x", "/user", "/user/a", "/user/a/b", "/user/b")
	case odd:
		return pick(r, "te*", "n1", "n9", "n9:1", "granted", strings.Repeat("z", 300))
	default:
		return pick(r, "", "user", "team")
	}
}

func (r *Random) enum(name string, odd bool) protoreflect.EnumNumber {
	switch {
	case odd:
		return pick[protoreflect.EnumNumber](r, -1, 0, 9, 300)
	case name == "mode" && r.counting:
		return protoreflect.EnumNumber(lockstepv1.Mode_MODE_PERMIT)
	default:
		return protoreflect.EnumNumber(1 + r.IntN(5))
	}
}

// span returns a random duration. -1 means unlimited.
func (r *Random) span(name string, odd bool) int64 {
	switch {
	case odd:
		return pick[int64](r, -2, 1, 1<<62, -1<<63)
	case name == "ttl_ns":
		return int64(time.Minute)
	case name == "grace_ns":
		return int64(30 * time.Second)
	case name == "wait_ns" || name == "max_staleness_ns":
		return pick(r, 0, -1, -1, int64(time.Second))
	default:
		return pick(r, 0, 0, int64(time.Second), int64(time.Minute))
	}
}

func (r *Random) number(name string, odd bool) uint64 {
	if odd {
		return pick[uint64](r, 0, 1<<31, 1<<32-1, 1<<62, 1<<64-1)
	}
	switch name {
	case "session":
		if r.IntN(8) == 0 {
			return uint64(1 + r.IntN(6)) // another client's session
		}
		return r.session
	case "sequence":
		r.last++
		return r.last
	case "acked_through":
		return max(1, r.last) - 1
	case "owner":
		return uint64(1 + r.IntN(30))
	case "permits", "total_permits":
		if !r.counting {
			return 0
		}
		return map[string]uint64{"permits": 2, "total_permits": 3}[name]
	case "token", "expected_token", "above_token", "target_sequence", "after_waiter", "if_version", "index",
		"revocation_number", "drain_number", "fencing_number", "route_version":
		if len(r.seen) > 0 {
			return r.seen[r.IntN(len(r.seen))]
		}
	}
	return uint64(r.IntN(5))
}

func pick[T any](r *Random, from ...T) T { return from[r.IntN(len(from))] }
