package transport_test

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/transport"
)

var clientFrameDescriptor = new(lockstepv1.ClientFrame).ProtoReflect().Descriptor()

func encodeFrameWithKeys(n int) []byte {
	keys := &lockstepv1.ChangeKeys{Keys: slices.Repeat([]*lockstepv1.KeyChange{{}}, n)}
	data, _ := proto.Marshal(&lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ChangeKeys{ChangeKeys: keys}})
	return data
}

func TestDecodeRequestRejectsTooManyValues(t *testing.T) {
	require.NoError(t, transport.DecodeRequest(encodeFrameWithKeys(transport.MaxRequestProtoValues-1), new(lockstepv1.ClientFrame)))
	require.ErrorIs(t, transport.DecodeRequest(encodeFrameWithKeys(transport.MaxRequestProtoValues), new(lockstepv1.ClientFrame)),
		transport.ErrMalformed)
}

func TestRequestSchemaIsNotRecursive(t *testing.T) {
	var visit func(m protoreflect.MessageDescriptor, depth int)
	visit = func(m protoreflect.MessageDescriptor, depth int) {
		require.Less(t, depth, 8, m.FullName())
		for i := range m.Fields().Len() {
			if inner := m.Fields().Get(i).Message(); inner != nil {
				visit(inner, depth+1)
			}
		}
	}
	visit(clientFrameDescriptor, 0)
}

func FuzzCountValues(f *testing.F) {
	f.Add(encodeFrameWithKeys(3))
	f.Fuzz(func(t *testing.T, data []byte) {
		n, frame := transport.CountProtoValues(data, clientFrameDescriptor), new(lockstepv1.ClientFrame)
		require.LessOrEqual(t, n, len(data))
		if transport.DecodeMessage(data, frame) == nil {
			require.GreaterOrEqual(t, n, len(frame.GetChangeKeys().GetKeys()))
		}
	})
}
