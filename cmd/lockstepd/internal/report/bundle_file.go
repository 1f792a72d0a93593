package report

import (
	"bytes"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
)

const (
	// maxFileBytes is the maximum uncompressed size of each file in a report.
	maxFileBytes = 2 << 20
	// collectTimeout limits the time spent on each file, so that a report completes even if part of the
	// node is hung.
	collectTimeout = 5 * time.Second
)

type bundleFile struct {
	name          string
	writeContents func(*redactingWriter)
	// isCollecting is set during writeContents. After a timeout, that call may still be running when
	// the next report starts.
	isCollecting atomic.Bool
}

// collect returns the file's contents, or a line explaining why they are missing.
func (f *bundleFile) collect(s secretScrubber) []byte {
	if !f.isCollecting.CompareAndSwap(false, true) {
		return formatIncompleteNotice("collection is still blocked from an earlier report; see goroutines.txt")
	}
	done := make(chan []byte, 1)
	go func() {
		out := redactingWriter{scrubber: s}
		defer func() {
			if bug := recover(); bug != nil {
				out.writeText(string(formatIncompleteNotice(fmt.Sprint("panic: ", bug))))
			}
			f.isCollecting.Store(false)
			done <- out.buffer.Bytes()
		}()
		f.writeContents(&out)
	}()
	select {
	case contents := <-done:
		return contents
	case <-time.After(collectTimeout):
		return formatIncompleteNotice("collection timed out; see goroutines.txt")
	}
}

func formatIncompleteNotice(reason string) []byte {
	return fmt.Appendf(nil, "{\"incomplete\":%q}\n", reason)
}

// redactingWriter is the writer for all report data. It redacts secrets and truncates at maxFileBytes. Its methods
// return false once the file is full.
type redactingWriter struct {
	scrubber secretScrubber
	buffer   bytes.Buffer
	isFull   bool
}

func (w *redactingWriter) writeText(lines string) bool {
	for line := range strings.Lines(lines) {
		if w.isFull {
			break
		}
		line = w.scrubber.scrub(strings.TrimSuffix(line, "\n"))
		w.isFull = w.buffer.Len()+len(line) >= maxFileBytes
		if w.isFull {
			w.buffer.Write(formatIncompleteNotice("truncated at the size limit"))
		} else {
			w.buffer.WriteString(line + "\n")
		}
	}
	return !w.isFull
}

// writeProto removes sensitive fields from m, modifying it in place, and writes it as one line of JSON.
func (w *redactingWriter) writeProto(m proto.Message) bool {
	clearSensitiveFields(m.ProtoReflect())
	return w.writeText(protojson.MarshalOptions{}.Format(m))
}
