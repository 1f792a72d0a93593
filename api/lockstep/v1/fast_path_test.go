package lockstepv1

import (
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// populateFields sets each field to a distinct value, skipping lists other than keys. For a frame, it fills only
// the named body.
func populateFields(m protoreflect.Message, body protoreflect.Name, text string) proto.Message {
	for i := range m.Descriptor().Fields().Len() {
		switch f := m.Descriptor().Fields().Get(i); {
		case f.IsList() && f.Name() == "keys" && text != "":
			populateFields(m.Mutable(f).List().AppendMutable().Message(), "", text)
		case f.IsList(), f.ContainingOneof() != nil && f.Name() != body:
		case f.Message() != nil:
			populateFields(m.Mutable(f).Message(), "", text)
		default:
			m.Set(f, protoreflect.ValueOf(map[string]any{
				"string": text, "bool": true, "enum": protoreflect.EnumNumber(-i), "int64": int64(-i), "uint32": math.MaxUint32 - uint32(i),
				"uint64": uint64(1) << (5 * i % 64), "bytes": []byte(text),
			}[f.Kind().String()]))
		}
	}
	return m.Interface()
}

func sampleFrames(text string) (all []proto.Message) {
	for _, body := range []protoreflect.Name{"acquire", "release", "acquire_lease", "release_lease", "change_keys", "take_permits"} {
		all = append(all, populateFields(new(ClientFrame).ProtoReflect(), body, text))
	}
	for _, body := range []protoreflect.Name{"granted", "queued", "released", "keys"} {
		all = append(all, populateFields(new(NodeFrame).ProtoReflect(), body, text))
	}
	return all
}

// checkMatchesProtobuf checks that the fast path matches the protobuf library for any input that it accepts.
func checkMatchesProtobuf(t *testing.T, payload []byte) {
	t.Helper()
	for _, got := range []proto.Message{&ClientFrame{Id: 7}, &NodeFrame{Id: 7}} {
		want := proto.Clone(got)
		err := proto.Unmarshal(payload, want)
		if DecodeFastPath(payload, got) {
			require.NoError(t, err, "%x", payload)
			require.True(t, proto.Equal(want, got), "%x", payload)
		}
		if encoded, ok := AppendFastPath([]byte("before"), want); ok {
			expected, err := proto.MarshalOptions{}.MarshalAppend([]byte("before"), want)
			require.NoError(t, err)
			require.Equal(t, expected, encoded)
		}
	}
}

func TestLockFramesAvoidReflection(t *testing.T) {
	for length := range 200 {
		for _, frame := range sampleFrames(strings.Repeat("x", length)) {
			payload, ok := AppendFastPath(nil, frame)
			require.True(t, ok)
			decoded := frame.ProtoReflect().New().Interface()
			require.True(t, DecodeFastPath(payload, decoded))
			require.True(t, proto.Equal(frame, decoded))
			checkMatchesProtobuf(t, payload)
		}
	}
}

func TestUnusualFramesUseFallback(t *testing.T) {
	for _, acquire := range []*Acquire{nil, {Path: "\xff"}, {AdditionalLocks: []*LockRequest{{}}}} {
		_, ok := AppendFastPath(nil, &ClientFrame{Body: &ClientFrame_Acquire{acquire}})
		require.False(t, ok, "%v", acquire)
	}
	for i, frame := range sampleFrames("/ä") {
		payload, _ := AppendFastPath(nil, frame)
		twice, _ := AppendFastPath(slices.Clone(payload), sampleFrames("")[i])
		checkMatchesProtobuf(t, twice)
		for bit := range 8 * len(payload) {
			damaged := slices.Clone(payload)
			damaged[bit/8] ^= 1 << (bit % 8)
			checkMatchesProtobuf(t, damaged)
			checkMatchesProtobuf(t, damaged[:bit/8+1])
		}
	}
}

func FuzzFrequent(f *testing.F) {
	for _, frame := range sampleFrames("/a") {
		payload, _ := AppendFastPath(nil, frame)
		f.Add(payload)
	}
	f.Fuzz(checkMatchesProtobuf)
}
