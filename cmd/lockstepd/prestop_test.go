//go:build unix

package main

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"lockstep/cmd/internal/nodeconfig"
	"lockstep/nodes"
)

func TestPrestopWaitConditions(t *testing.T) {
	const timeout, always = time.Hour, 2 * time.Hour
	for _, c := range []struct {
		name                   string
		rejection              error
		needed, unready, waits time.Duration
	}{
		{"a healthy cluster", nil, 0, 0, 0},
		{"another node returns", nodes.ErrWouldLoseQuorum, time.Minute, 0, time.Minute},
		{"another node stays down", nodes.ErrWouldLoseQuorum, always, 0, timeout},
		{"an election", nodes.ErrWouldLoseQuorum, time.Minute, 3 * time.Second, time.Minute},
		{"no quorum to lose", nodes.ErrWouldLoseQuorum, always, always, prestopUnreadyTimeout},
		{"a needed voter with a full disk", nodes.ErrNeededForQuorum, time.Minute, always, time.Minute},
		{"a single node", nodes.ErrTooFewVoters, always, 0, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				startedAt := time.Now()
				rejectsFor := map[string]time.Duration{"/may-stop": c.needed, "/readyz": c.unready}
				_, err := waitUntilSafeToStop(timeout, func(path string) error {
					if time.Since(startedAt) < rejectsFor[path] {
						return fmt.Errorf("health: %w; see the log", c.rejection)
					}
					return nil
				})
				assert.Equal(t, c.waits, time.Since(startedAt))
				assert.Equal(t, c.waits == timeout, err != nil, err)
			})
		})
	}
}

func TestNeededNodeIsRecognizedByHTTPStatus(t *testing.T) {
	for status, body := range map[int]string{http.StatusLocked: "reworded", http.StatusServiceUnavailable: nodes.ErrNeededForQuorum.Error()} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { http.Error(w, body, status) }))
		_, err := queryAdminEndpoint(t.Context(), nodeconfig.Admin{ListenAddress: server.Listener.Addr().String()}, "/may-stop")
		server.Close()
		assert.Equal(t, status == http.StatusLocked, errors.Is(err, nodes.ErrNeededForQuorum), status)
		assert.EqualError(t, err, "health: "+body)
	}
}
