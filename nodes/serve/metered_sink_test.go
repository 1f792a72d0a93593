package serve

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	lockstepv1 "lockstep/api/lockstep/v1"
)

func FuzzPeekResponseAgreesWithDecoding(f *testing.F) {
	for _, text := range []string{"id: 300 granted {}", "id: 1 problem {code: CODE_INVALID}", "id: 2 rejection {}", "session_events {}"} {
		frame := new(lockstepv1.NodeFrame)
		require.NoError(f, prototext.Unmarshal([]byte(text), frame))
		payload, err := proto.Marshal(frame)
		require.NoError(f, err)
		f.Add(payload)
	}
	f.Fuzz(func(t *testing.T, payload []byte) {
		id, outcome := peekIDAndOutcome(payload)
		if frame := new(lockstepv1.NodeFrame); proto.Unmarshal(payload, frame) == nil {
			require.Equal(t, frame.GetId(), id)
			require.Equal(t, outcomeOf(frame), outcome)
		}
	})
}
