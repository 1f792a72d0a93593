package audit

import (
	"testing"
	"time"
)

// Every node writes two records like typicalRecord per acquire/release cycle.
var typicalRecord = Record{
	Time: time.Unix(1_767_225_600, 123e6).UTC(), Action: ActionReleased, Path: "/bench/lock-17", Principal: "deploy", Host: "web-3",
	Client: "lockstep lock on web-3, pid 4711", Session: 4242, Mode: "exclusive", Token: 1<<40 + 7, HeldMS: 12,
	Position: Position{Epoch: 1, Index: 1_000_000, Ordinal: 3},
}

func BenchmarkAppendLine(b *testing.B) {
	var line []byte
	var s Encoder
	for b.Loop() {
		line = s.AppendLine(line[:0], &typicalRecord)
	}
}

// BenchmarkIndexLine measures the per-line cost of indexing a file during compression.
func BenchmarkIndexLine(b *testing.B) {
	line := AppendLine(nil, &typicalRecord)
	for b.Loop() {
		var s LineScanner
		s.Scan(line)
		s.IndexKeys(func([]byte) {})
	}
}
