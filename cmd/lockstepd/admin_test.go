//go:build unix

package main

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/assert"
)

// Profiling requests must be limited because they can slow down the whole node.
func TestProfilingLimits(t *testing.T) {
	begun, end, done := make(chan struct{}), make(chan struct{}), make(chan struct{})
	h := limitProfiling(make(chan struct{}, 1), func(http.ResponseWriter, *http.Request) {
		begun <- struct{}{}
		<-end
	})
	get := func(query string) int {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/debug/pprof/profile"+query, nil))
		return w.Code
	}
	for _, query := range []string{"?seconds=61", "?seconds=-1", "?seconds=NaN", "?seconds=x"} {
		assert.Equal(t, http.StatusBadRequest, get(query), query)
	}
	go func() {
		defer close(done)
		assert.Equal(t, http.StatusOK, get("?seconds=60"))
	}()
	<-begun
	assert.Equal(t, http.StatusServiceUnavailable, get(""))
	close(end)
	<-done
}
