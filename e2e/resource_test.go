//go:build unix

package e2e

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/fence"
)

// fencedResource is a value protected by a lock and a fence.
type fencedResource struct {
	url   string
	guard *fence.Guard

	mu    sync.Mutex
	value string
}

func startFencedResource(t *testing.T) *fencedResource {
	t.Helper()
	r := &fencedResource{guard: fence.New(&fence.Memory{})}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		body, _ := io.ReadAll(q.Body)
		var token, floor client.Token
		fields := strings.Fields(string(body))
		if len(fields) != 3 || token.UnmarshalText([]byte(fields[0])) != nil || floor.UnmarshalText([]byte(fields[1])) != nil {
			http.Error(w, "token floor value", http.StatusBadRequest)
			return
		}
		if err := r.putWithToken(q.Context(), token, floor, fields[2]); err != nil {
			http.Error(w, err.Error(), http.StatusConflict)
			return
		}
		fmt.Fprintln(w, "written")
	}))
	t.Cleanup(server.Close)
	r.url = server.URL
	return r
}

func (r *fencedResource) putWithToken(ctx context.Context, token, floor client.Token, value string) error {
	return r.guard.Do(ctx, "the resource", token, floor, func(context.Context) error {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.value = value
		return nil
	})
}

func (r *fencedResource) currentValue() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.value
}

func (r *fencedResource) writeWithGrant(t *testing.T, g *client.Grant, value string) {
	t.Helper()
	require.NoError(t, r.putWithToken(t.Context(), g.Token(), g.Floor(), value))
}
