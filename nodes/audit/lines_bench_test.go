package audit

import (
	"testing"
	"time"
)

// everyday is a typical record. Every node writes two of these per acquire/release cycle.
var everyday = Record{
	Time: time.Unix(1_767_225_600, 123e6).UTC(), Action: Released, Path: "/bench/lock-17", Principal: "deploy", Host: "web-3",
	Client: "lockstep lock on web-3, pid 4711", Session: 4242, Mode: "exclusive", Token: 1<<40 + 7, HeldMS: 12,
	Position: Position{Epoch: 1, Index: 1_000_000, Ordinal: 3},
}

func BenchmarkAppendLine(b *testing.B) {
	var line []byte
	var s Encoder
	for b.Loop() {
		line = s.AppendLine(line[:0], &everyday)
	}
}

// BenchmarkIndexLine measures the per-line cost of indexing a file during compression.
func BenchmarkIndexLine(b *testing.B) {
	line := AppendLine(nil, &everyday)
	for b.Loop() {
		var s Scanner
		s.Scan(line)
		s.Keys(func([]byte) {})
	}
}
