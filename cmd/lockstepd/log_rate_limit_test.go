package main

import (
	"log/slog"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestLogMessagesAreRateLimited(t *testing.T) {
	var out strings.Builder
	now := time.Unix(1, 0)
	text := slog.NewTextHandler(&out, &slog.HandlerOptions{Level: slog.LevelDebug})
	logger := slog.New(newRateLimitedLogHandler(text, func() time.Time { return now }))
	count := func(log func(i int)) int {
		out.Reset()
		for i := range 10_000 {
			log(i)
		}
		return strings.Count(out.String(), "\n")
	}
	client := logger.With("principal", "mallory")
	assert.Equal(t, logBurstLimit, count(func(int) { client.Warn("client cut off") }))
	assert.Equal(t, logBurstLimit, count(func(int) { logger.Info("another message") }))
	assert.Equal(t, maxTrackedLogMessages-2+logBurstLimit, count(func(i int) { logger.Error("message " + strconv.Itoa(i)) }))
	assert.Equal(t, 10_000, count(func(int) { logger.Debug("client cut off") }))

	now = now.Add(logRefillInterval)
	assert.Equal(t, 1, count(func(int) { client.Warn("client cut off") }))
	assert.Contains(t, out.String(), `msg="client cut off" principal=mallory omitted=9950`)
}
