package lockstepv1

import (
	"math"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// fill gives every field another value, except lists that are not of keys. Of a frame's bodies it fills the one with that name.
func fill(m protoreflect.Message, body protoreflect.Name, text string) proto.Message {
	for i := range m.Descriptor().Fields().Len() {
		switch f := m.Descriptor().Fields().Get(i); {
		case f.IsList() && f.Name() == "keys" && text != "":
			fill(m.Mutable(f).List().AppendMutable().Message(), "", text)
		case f.IsList(), f.ContainingOneof() != nil && f.Name() != body:
		case f.Message() != nil:
			fill(m.Mutable(f).Message(), "", text)
		default:
			m.Set(f, protoreflect.ValueOf(map[string]any{
				"string": text, "bool": true, "enum": protoreflect.EnumNumber(-i), "int64": int64(-i), "uint32": math.MaxUint32 - uint32(i),
				"uint64": uint64(1) << (5 * i % 64), "bytes": []byte(text),
			}[f.Kind().String()]))
		}
	}
	return m.Interface()
}

func frames(text string) (all []proto.Message) {
	for _, body := range []protoreflect.Name{"acquire", "release", "acquire_lease", "release_lease", "change_keys"} {
		all = append(all, fill(new(ClientFrame).ProtoReflect(), body, text))
	}
	for _, body := range []protoreflect.Name{"granted", "queued", "released", "keys"} {
		all = append(all, fill(new(NodeFrame).ProtoReflect(), body, text))
	}
	return append(all, &NodeFrame{Id: 1, Body: all[len(all)-1].(*NodeFrame).GetBody()})
}

var earlier = sync.OnceValue(func() []proto.Message { return frames("earlier") })

// decodeLike decodes a frame of the type of m, in a Scratch in which every field has been used.
func decodeLike(m proto.Message, payload []byte) proto.Message {
	var s Scratch
	decode := func(like proto.Message, payload []byte) proto.Message {
		if _, is := like.(*ClientFrame); is {
			return s.Request(payload)
		}
		return s.Answer(payload)
	}
	for _, frame := range earlier() {
		encoded, _ := AppendFrequent(nil, frame)
		decode(frame, encoded)
	}
	return decode(m, payload)
}

// compare fails if the generated code accepts a payload or its message, and the library has another result.
func compare(t *testing.T, payload []byte) {
	t.Helper()
	if got, want := DecodeKeys(payload), new(NodeFrame); got != nil {
		require.NoError(t, proto.Unmarshal(payload, want))
		require.True(t, proto.Equal(want, got), "%x", payload)
	}
	for _, want := range []proto.Message{new(ClientFrame), new(NodeFrame)} {
		err := proto.Unmarshal(payload, want)
		if got := decodeLike(want, payload); got.ProtoReflect().IsValid() {
			require.NoError(t, err, "%x", payload)
			require.True(t, proto.Equal(want, got), "%x", payload)
		}
		if encoded, ok := AppendFrequent([]byte("before"), want); ok {
			expected, err := proto.MarshalOptions{}.MarshalAppend([]byte("before"), want)
			require.NoError(t, err)
			require.Equal(t, expected, encoded)
		}
	}
}

func TestFramesOfLocksNeedNoReflection(t *testing.T) {
	for length := range 200 {
		for _, frame := range frames(strings.Repeat("x", length)) {
			payload, ok := AppendFrequent(nil, frame)
			require.True(t, ok)
			require.True(t, proto.Equal(frame, decodeLike(frame, payload)))
			compare(t, payload)
		}
	}
}

func TestScratchAllocatesOnlyStrings(t *testing.T) {
	var s Scratch
	for _, frame := range frames("") {
		payload, _ := AppendFrequent(nil, frame)
		require.Zero(t, testing.AllocsPerRun(10, func() { _, _ = s.Request(payload), s.Answer(payload) }), "%v", frame)
	}
}

func TestUnusualFramesAreLeftToTheLibrary(t *testing.T) {
	for _, acquire := range []*Acquire{nil, {Path: "\xff"}, {And: []*LockRequest{{}}}} {
		_, ok := AppendFrequent(nil, &ClientFrame{Body: &ClientFrame_Acquire{acquire}})
		require.False(t, ok, "%v", acquire)
	}
	for i, frame := range frames("/ä") {
		payload, _ := AppendFrequent(nil, frame)
		twice, _ := AppendFrequent(slices.Clone(payload), frames("")[i])
		compare(t, twice)
		for bit := range 8 * len(payload) {
			damaged := slices.Clone(payload)
			damaged[bit/8] ^= 1 << (bit % 8)
			compare(t, damaged)
			compare(t, damaged[:bit/8+1])
		}
	}
}

func FuzzFrequent(f *testing.F) {
	for _, frame := range frames("/a") {
		payload, _ := AppendFrequent(nil, frame)
		f.Add(payload)
	}
	f.Fuzz(compare)
}
