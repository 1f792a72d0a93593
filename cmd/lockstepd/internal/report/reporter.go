package report

import (
	"archive/zip"
	"fmt"
	"io"
	"time"

	"lockstep/cmd/lockstepd/internal/metrics"
	"lockstep/nodes"
)

// Deps holds a Reporter's data sources. All fields are required.
type Deps struct {
	Node          *nodes.Node
	MetricSamples func() []metrics.Sample
	// LogBuffer holds the node's recent log lines.
	LogBuffer *LogBuffer
	// Version and Configuration are the build version and the effective settings.
	Version, Configuration string
	// Environment is the process environment. It is only used to find secrets to redact, and is not
	// included in reports.
	Environment []string
}

// Reporter generates a node's bug reports.
type Reporter struct {
	deps     Deps
	events   eventBuffer
	scrubber secretScrubber
	files    []*bundleFile
}

// New returns a Reporter. It must be called before the node runs.
func New(deps Deps) *Reporter {
	r := &Reporter{deps: deps, scrubber: newSecretScrubber(deps.Environment)}
	r.files = r.defineFiles()
	deps.Node.Replica().Subscribe(&r.events)
	return r
}

// Write writes a report as a ZIP archive. It fails only if w does. It must not be called concurrently.
func (r *Reporter) Write(w io.Writer) error {
	archive := zip.NewWriter(w)
	about := fmt.Appendf(nil,
		"Bug report for lockstepd %s\nWritten: %s\nLogs and events are listed newest first. See \"lockstep report --help\".\n",
		r.deps.Version, time.Now().UTC().Format(time.RFC3339))
	if err := addFile(archive, "about.txt", about); err != nil {
		return err
	}
	for _, p := range r.files {
		if err := addFile(archive, p.name, p.collect(r.scrubber)); err != nil {
			return err
		}
	}
	return archive.Close()
}

func addFile(archive *zip.Writer, name string, contents []byte) error {
	file, err := archive.CreateHeader(&zip.FileHeader{Name: name, Method: zip.Deflate, Modified: time.Now()})
	if err != nil {
		return err
	}
	if _, err := file.Write(contents); err != nil {
		return err
	}
	return archive.Flush() // keep the client from timing out
}
