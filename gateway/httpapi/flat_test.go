package httpapi

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	lockstepv1 "lockstep/api/lockstep/v1"
)

func FuzzFlat(f *testing.F) {
	const usual = `{"path": "/a:b", "ttlMs": 30000, "waitMs": -1, "secret": "0123456789abcdef"}`
	require.True(f, readFlat([]byte(usual), new(lockstepv1.LeaseServiceAcquireRequest)))
	require.Equal(f, 8, new(lockstepv1.LeaseServiceAcquireResponse).ProtoReflect().Descriptor().Fields().Len(), "appendFlat lacks a field")
	for _, seed := range []string{
		usual, "/x", `{"secret":"s","token":"7"}`, `{"path":"a","path":"b"}`, `{"path":"a,b"}`, `{"path":"\n"}`, `{"path":1}`, `{path:"a"}`,
		`{"ttlMs":01}`, `{"ttlMs":4294967296}`, `{"waitMs":2147483648}`, `{"token":-1}`, `{"token":+1}`, `{"token":1,}`, `"token":1}`,
	} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		for _, flat := range []proto.Message{
			new(lockstepv1.LeaseServiceAcquireRequest), new(lockstepv1.LeaseServiceExtendRequest), new(lockstepv1.LeaseServiceReleaseRequest),
		} {
			if general := proto.Clone(flat); readFlat([]byte(text), flat) {
				require.NoError(t, protojson.Unmarshal([]byte(text), general))
				require.True(t, proto.Equal(general, flat), "%v, %v", general, flat)
			}
		}
		response := &lockstepv1.LeaseServiceAcquireResponse{
			Secret: text + "s", Path: "/" + text, Token: 1, Floor: new(uint64(2)), ValidForMs: new(uint32(3)), WaitedMs: new(uint32(4)), Lease: 5,
		}
		if flat := appendFlat(nil, response); flat != nil {
			require.JSONEq(t, protojson.Format(response), string(flat))
		}
	})
}
