package latency

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"

	"lockstep/nodes/admin"
	"lockstep/nodes/tracing"
)

// maxAnswer bounds the size of a node's answer in bytes. 8,192 entries need about 3 MB.
const maxAnswer = 64 << 20

// node has the timestamps of one node by log index.
type node map[uint64]times

// times has the timestamps of one entry by event, in nanoseconds since 1970; 0 means none.
type times [tracing.Events + 1]int64

// ask fetches the timestamps from the node whose admin HTTP listens at address.
func ask(ctx context.Context, address string) (node, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+"/traces", nil)
	if err != nil {
		return nil, err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("latency: %s returned %s", request.URL, response.Status)
	}
	var answer admin.TraceReport
	if err := json.NewDecoder(io.LimitReader(response.Body, maxAnswer)).Decode(&answer); err != nil {
		return nil, fmt.Errorf("latency: %s: %w", request.URL, err)
	}
	n := make(node, len(answer.Entries))
	for _, e := range answer.Entries {
		var t times
		for name, at := range e.At {
			if s, ok := tracing.ParseEvent(name); ok {
				t[s] = answer.Origin + at
			}
		}
		n[e.Index] = t
	}
	return n, nil
}
