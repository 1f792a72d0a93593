package report

import (
	"archive/zip"
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"time"

	"lockstep/cmd/lockstepd/internal/metrics"
	"lockstep/nodes"
	"lockstep/packaging"
)

const (
	// checkInterval is how often the node evaluates its alerts, as in the shipped configuration of Prometheus.
	checkInterval = 15 * time.Second
	// savePause is the minimum time between two reports about the same alert.
	savePause = time.Hour
)

// Deps holds what a Reporter reads. All fields are required.
type Deps struct {
	Node    *nodes.Node
	Samples func() []metrics.Sample
	// Log has the last lines of Logger.
	Log    *Log
	Logger *slog.Logger
	// Version and Configuration describe the program and its options.
	Version, Configuration string
	// Environment is that of the process. Reports do not contain it: it says which texts are secret.
	Environment []string
	Folder      Folder
}

// Reporter writes the reports of one node. Its methods may be called from any goroutine.
type Reporter struct {
	deps     Deps
	alerts   []*alert
	events   events
	scrubber scrubber
	parts    []*part
	// collecting holds a value while a file is collected.
	collecting chan struct{}
}

// New returns a Reporter. It must be called before the node runs.
func New(deps Deps) (*Reporter, error) {
	alerts, err := parseAlerts(packaging.AlertRules())
	if err != nil {
		return nil, err
	}
	r := &Reporter{deps: deps, alerts: alerts, scrubber: newScrubber(deps.Environment), collecting: make(chan struct{}, 1)}
	r.parts = r.contents()
	deps.Node.Replica().Subscribe(&r.events)
	return r, nil
}

// Run saves a report whenever an alert begins to fire, until ctx ends. It may be called only once.
func (r *Reporter) Run(ctx context.Context) {
	ticker := time.NewTicker(checkInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		r.check()
	}
}

// check evaluates all alerts, and saves one report for those that need one.
func (r *Reporter) check() {
	samples, now := r.deps.Samples(), time.Now()
	var firing, due []string
	for _, a := range r.alerts {
		if a.fires(samples, now) {
			firing = append(firing, a.name)
		}
		if a.needsReport(now) && !r.deps.Folder.hasRecent(a.name) {
			a.reported = now
			due = append(due, a.name)
		}
	}
	if len(due) > 0 {
		r.save(due[0], firing)
	}
}

func (r *Reporter) save(alert string, firing []string) {
	var report bytes.Buffer
	archive := zip.NewWriter(&report)
	_ = r.addParts(archive, strings.Join(firing, ", ")) // a Buffer never fails
	_ = archive.Close()
	file, err := r.deps.Folder.save(alert, report.Bytes())
	if err != nil {
		r.deps.Logger.Warn("an alert fires, and its report could not be saved; `lockstep report` still works", "alert", alert, "reason", err)
		return
	}
	r.deps.Logger.Warn("an alert fires; saved a report", "alert", alert, "file", file)
}

// Write writes a ZIP file with a new report, and with the saved ones in its folder "saved". It returns only errors of w.
func (r *Reporter) Write(w io.Writer) error {
	archive := zip.NewWriter(w)
	if err := r.addParts(archive, "an operator's request"); err != nil {
		return err
	}
	for name, report := range r.deps.Folder.all() {
		if err := addFile(archive, "saved/"+name, zip.Store, report); err != nil {
			return err
		}
	}
	return archive.Close()
}

func (r *Reporter) addParts(archive *zip.Writer, cause string) error {
	about := fmt.Appendf(nil, "Bug report of lockstepd %s\nWritten: %s\nCause: %s\n"+
		"The log and the events begin with the newest. See \"Bug reports\" in docs/repair.md.\n",
		r.deps.Version, time.Now().UTC().Format(time.RFC3339), cause)
	if err := addFile(archive, "about.txt", zip.Deflate, about); err != nil {
		return err
	}
	for _, p := range r.parts {
		r.collecting <- struct{}{}
		contents := p.collect(r.scrubber)
		<-r.collecting
		if err := addFile(archive, p.name, zip.Deflate, contents); err != nil {
			return err
		}
	}
	return nil
}

func addFile(archive *zip.Writer, name string, method uint16, contents []byte) error {
	file, err := archive.CreateHeader(&zip.FileHeader{Name: name, Method: method, Modified: time.Now()})
	if err != nil {
		return err
	}
	if _, err := file.Write(contents); err != nil {
		return err
	}
	return archive.Flush() // a client gives up on a node that stays silent
}
