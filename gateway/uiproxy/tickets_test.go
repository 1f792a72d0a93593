package uiproxy

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestTicketIsSingleUseAndLimitedToWebUI(t *testing.T) {
	const listing = "http://127.0.0.1/lockstep.v1.LockService/ListLocks"
	var tickets []string
	node := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { assert.Empty(t, r.Header["Authorization"]) })
	handler := newRootHandler(NewTicketAuth(node, func(ticket string) { tickets = append(tickets, ticket) }))
	status := func(method, url, key string) int {
		w, r := httptest.NewRecorder(), httptest.NewRequest(method, url, nil)
		r.Header.Set("Authorization", "Bearer "+key)
		handler.ServeHTTP(w, r)
		return w.Code
	}
	require.Equal(t, http.StatusOK, status("GET", "http://localhost/", ""))
	for _, key := range []string{"", ".", ".x", "guess.x", tickets[0], tickets[0] + "."} {
		require.Equal(t, http.StatusUnauthorized, status("POST", listing, key), key)
	}

	key := tickets[0] + ".mine"
	require.Equal(t, http.StatusOK, status("POST", listing, key))
	require.Equal(t, http.StatusUnauthorized, status("POST", listing, tickets[0]+".thief"))
	require.Equal(t, http.StatusOK, status("POST", listing, tickets[1]+".second"))
	require.Equal(t, http.StatusOK, status("POST", listing, key))
	require.Len(t, tickets, 3)

	require.Equal(t, http.StatusForbidden, status("POST", "http://127.0.0.1/lockstep.v1.ClusterService/SetACL", key))
	require.Equal(t, http.StatusForbidden, status("LOCK", listing, key))
	require.Equal(t, http.StatusForbidden, status("POST", "http://rebound.example/lockstep.v1.LockService/ListLocks", key))
}
