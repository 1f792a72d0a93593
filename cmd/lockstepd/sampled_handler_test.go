package main

import (
	"log/slog"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestLogIsBounded(t *testing.T) {
	var out strings.Builder
	now := time.Unix(1, 0)
	text := slog.NewTextHandler(&out, &slog.HandlerOptions{Level: slog.LevelDebug})
	logger := slog.New(newSampledHandler(text, func() time.Time { return now }))
	count := func(log func(i int)) int {
		out.Reset()
		for i := range 10_000 {
			log(i)
		}
		return strings.Count(out.String(), "\n")
	}
	client := logger.With("principal", "mallory")
	assert.Equal(t, logBurst, count(func(int) { client.Warn("client cut off") }))
	assert.Equal(t, logBurst, count(func(int) { logger.Info("another message") }))
	assert.Equal(t, maxLogMessages-2+logBurst, count(func(i int) { logger.Error("message " + strconv.Itoa(i)) }))
	assert.Equal(t, 10_000, count(func(int) { logger.Debug("client cut off") }))

	now = now.Add(logInterval)
	assert.Equal(t, 1, count(func(int) { client.Warn("client cut off") }))
	assert.Contains(t, out.String(), `msg="client cut off" principal=mallory omitted=9950`)
}
