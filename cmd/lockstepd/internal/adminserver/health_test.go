package adminserver_test

import (
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/cmd/lockstepd/internal/adminserver"
	"lockstep/nodes"
)

type fakeNode struct{ healthErr, readyErr error }

func (n fakeNode) CheckLiveness() error   { return n.healthErr }
func (n fakeNode) CheckSafeToStop() error { return n.readyErr }
func (n fakeNode) CheckReadiness() error  { return n.readyErr }
func (n fakeNode) Status() *lockstepv1.Status {
	return &lockstepv1.Status{Node: "n1", Term: 7, Leader: &lockstepv1.Member{Node: "n2"}}
}

func sendRequest(n fakeNode, method, path string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	adminserver.HealthHandler(n).ServeHTTP(w, httptest.NewRequest(method, path, nil))
	return w
}

func TestHealthEndpointStatusCodes(t *testing.T) {
	for name, c := range map[string]struct {
		node fakeNode
		path string
		code int
	}{
		"healthy":           {fakeNode{}, "/healthz", http.StatusOK},
		"stopping":          {fakeNode{healthErr: errors.New("stopping")}, "/healthz", http.StatusServiceUnavailable},
		"needed for quorum": {fakeNode{readyErr: nodes.ErrWouldLoseQuorum}, "/may-stop", http.StatusServiceUnavailable},
		"keep running":      {fakeNode{readyErr: nodes.ErrNeededForQuorum}, "/may-stop", http.StatusLocked},
		"too few voters":    {fakeNode{readyErr: nodes.ErrTooFewVoters}, "/may-stop", http.StatusConflict},
		"ready":             {fakeNode{}, "/readyz", http.StatusOK},
		"no leader":         {fakeNode{readyErr: errors.New("no leader")}, "/readyz", http.StatusServiceUnavailable},
		"runs, not ready":   {fakeNode{readyErr: errors.New("no leader")}, "/healthz", http.StatusOK},
		"nothing else here": {fakeNode{}, "/", http.StatusNotFound},
	} {
		t.Run(name, func(t *testing.T) { assert.Equal(t, c.code, sendRequest(c.node, http.MethodGet, c.path).Code) })
	}
	assert.Equal(t, http.StatusMethodNotAllowed, sendRequest(fakeNode{}, http.MethodPost, "/status").Code)
}

func TestStatusIsJSON(t *testing.T) {
	w := sendRequest(fakeNode{}, http.MethodGet, "/status")
	var got map[string]any
	require.NoError(t, json.Unmarshal(w.Body.Bytes(), &got))
	assert.Equal(t, "n1", got["node"])
	assert.Equal(t, "7", got["term"])
	assert.Equal(t, false, got["serving"])
}
