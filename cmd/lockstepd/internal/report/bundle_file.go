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
	name  string
	write func(*redactingWriter)
	// isCollecting is set while write is in progress. After a timeout, write may still be running when
	// the next report starts.
	isCollecting atomic.Bool
}

// collect returns the file's contents, or a line explaining why they are missing.
func (p *bundleFile) collect(s secretScrubber) []byte {
	if !p.isCollecting.CompareAndSwap(false, true) {
		return formatIncompleteNotice("collection is still blocked from an earlier report; see goroutines.txt")
	}
	done := make(chan []byte, 1)
	go func() {
		out := redactingWriter{scrubber: s}
		defer func() {
			if bug := recover(); bug != nil {
				out.writeText(string(formatIncompleteNotice(fmt.Sprint("panic: ", bug))))
			}
			p.isCollecting.Store(false)
			done <- out.buffer.Bytes()
		}()
		p.write(&out)
	}()
	select {
	case contents := <-done:
		return contents
	case <-time.After(collectTimeout):
		return formatIncompleteNotice("collection timed out; see goroutines.txt")
	}
}

// formatIncompleteNotice returns a JSON line that explains why a file is incomplete.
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

func (o *redactingWriter) writeText(lines string) bool {
	for line := range strings.Lines(lines) {
		if o.isFull {
			break
		}
		line = o.scrubber.scrub(strings.TrimSuffix(line, "\n"))
		o.isFull = o.buffer.Len()+len(line) >= maxFileBytes
		if o.isFull {
			o.buffer.Write(formatIncompleteNotice("truncated at the size limit"))
		} else {
			o.buffer.WriteString(line + "\n")
		}
	}
	return !o.isFull
}

// writeProto removes sensitive fields from m, modifying it in place, and writes it as one line of JSON.
func (o *redactingWriter) writeProto(m proto.Message) bool {
	clearSensitiveFields(m.ProtoReflect())
	return o.writeText(protojson.MarshalOptions{}.Format(m))
}
