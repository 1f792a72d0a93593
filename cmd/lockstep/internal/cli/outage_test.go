package cli

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestWatchReportsOutageAndRecovery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var said strings.Builder
		began := time.Now()
		ctx, stop := context.WithTimeout(t.Context(), time.Minute)
		defer stop()
		reportOutages(ctx, Output{Stderr: &said}, func(context.Context) bool {
			passed := time.Since(began)
			election, outage := passed > 9*time.Second && passed < 11*time.Second, passed > 20*time.Second && passed < 40*time.Second
			return !election && !outage
		})
		lines := strings.Split(strings.TrimSpace(said.String()), "\n")
		assert.Len(t, lines, 2, "an election is no outage, and an outage is said once:\n%s", said.String())
		assert.Contains(t, lines[0], "no leader")
		assert.Contains(t, lines[1], "available again")
	})
}
