package workload

import (
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"testing"

	"connectrpc.com/connect/v2/connecthttp"
	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
)

func TestTruncatedErrorResponseIsRetryable(t *testing.T) {
	for body, wantReason := range map[string]string{`{"code":"aborted","message":"in use"}`: "held", `{"code":"abo`: ""} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			w.Header().Set("Lockstep-Reason", "held")
			w.WriteHeader(http.StatusConflict)
			_, _ = w.Write([]byte(body))
		}))
		t.Cleanup(server.Close)
		c := &httpClient{
			clientProcess: &clientProcess{monoClock: clockwork.NewRealClock(), deps: Deps{Rand: rand.New(rand.NewPCG(1, 1))}},
			stdlibClient:  server.Client(), encoding: connecthttp.WithProtoJSON(),
		}
		to := rpcEndpoint{server.Listener.Addr().String(), "LeaseService/Acquire"}
		_, err := postRPC[lockstepv1.NodeFrame](t.Context(), c, to, nil /* header */, new(lockstepv1.LeaseServiceAcquireRequest))
		require.Error(t, err)
		require.Equal(t, wantReason, permanentErrorReason(err), body)
	}
}
