//go:build unix

package compatibility

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/testenv"
	"lockstep/transport"
)

// Replay each released client's requests. The responses must include every field that the released
// server sent, and may add more.
func TestFramesOfEveryRelease(t *testing.T) {
	testenv.ForEachReleaseFixture(t, "frames", recordConnection, func(t *testing.T, released recordedConnection) {
		synctest.Test(t, func(t *testing.T) {
			for i, responses := range released.replay(t) {
				stream := released.Streams[i]
				want, got := decodeNodeFrames(t, stream.Purpose, stream.Responses), decodeNodeFrames(t, stream.Purpose, responses)
				require.NotEmpty(t, want)
				require.Len(t, got, len(want), "stream %d", i)
				for n := range want {
					assert.Subset(t, got[n], want[n], "stream %d, frame %d", i, n)
				}
			}
		})
	})
}

// replay sends the recorded requests to a new node and returns its responses, grouped by stream.
func (c recordedConnection) replay(t *testing.T) [][]byte {
	network, cluster := startNode(t)
	var reading sync.WaitGroup
	defer reading.Wait()
	defer cluster.Stop()
	id := cluster.Node("n1").Status().GetClusterId()
	conn := cluster.Connect(network, "n1")
	opened := time.Now()
	streams, responses := make([]transport.Stream, len(c.Streams)), make([][]byte, len(c.Streams))
	for _, w := range c.Writes {
		time.Sleep(w.At - time.Since(opened))
		if streams[w.Stream] == nil {
			stream, err := conn.OpenStream(t.Context(), c.Streams[w.Stream].Purpose)
			require.NoError(t, err)
			streams[w.Stream] = stream
			reading.Go(func() { responses[w.Stream], _ = io.ReadAll(stream) }) // until the node stops
		}
		_, err := streams[w.Stream].Write(bytes.ReplaceAll(w.Data, []byte(c.ClusterID), []byte(id)))
		require.NoError(t, err)
	}
	time.Sleep(time.Second)
	return responses
}

// decodeNodeFrames returns the fields of each frame that a node sent on a stream.
func decodeNodeFrames(t *testing.T, purpose transport.StreamPurpose, data []byte) (frames [][]string) {
	t.Helper()
	reader := transport.NewFrameReader(bytes.NewReader(data), transport.MaxFrameSize)
	for {
		var frame proto.Message
		switch {
		case len(frames) == 0:
			frame = new(lockstepv1.Welcome)
		case purpose == transport.PurposeWatch:
			frame = new(lockstepv1.WatchFrame)
		default:
			frame = new(lockstepv1.NodeFrame)
		}
		err := transport.ReadMessage(reader, frame)
		if errors.Is(err, io.EOF) {
			return frames
		}
		require.NoError(t, err)
		frames = append(frames, flattenMessageFields(t, "", frame.ProtoReflect()))
	}
}

// unstableFields lists fields with no compatibility guarantee: messages, positions, and times that depend on
// election timing.
var unstableFields = []protoreflect.Name{
	"message", "detail", "cluster_id", "index", "term", "now_ns", "time_ns",
	"opened_at_ns", "expires_at_ns", "granted_at_ns", "queued_at_ns",
}

// flattenMessageFields returns a line such as ".granted.token=1" for each field that is set.
func flattenMessageFields(t *testing.T, path string, m protoreflect.Message) []string {
	t.Helper()
	assert.Empty(t, m.GetUnknown(), "%s has lost a field", m.Descriptor().Name())
	lines := []string{path}
	for field, value := range m.Range {
		name := path + "." + string(field.Name())
		add := func(name string, value protoreflect.Value) {
			switch {
			case slices.Contains(unstableFields, field.Name()):
				lines = append(lines, name)
			case field.Message() != nil:
				lines = append(lines, flattenMessageFields(t, name, value.Message())...)
			default:
				lines = append(lines, name+"="+value.String())
			}
		}
		if !field.IsList() {
			add(name, value)
			continue
		}
		for i := range value.List().Len() {
			add(fmt.Sprintf("%s[%d]", name, i), value.List().Get(i))
		}
	}
	return lines
}
