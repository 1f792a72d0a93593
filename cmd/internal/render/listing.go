package render

import (
	"bytes"
	"encoding/json"
	"io"
	"slices"
	"strconv"

	"lockstep/client"
	"lockstep/client/inspect"
	"lockstep/internal/prose"
)

// ListingWriter prints the results of one or more clusters as they arrive.
//
// For a federation, it prints one table per cluster, or a single JSON or YAML document. The document
// has the same shape as for one cluster, so scripts keep working: lists are concatenated, each item
// includes its cluster, and "total" is the sum. The remaining fields are listed under "clusters".
type ListingWriter struct {
	// Sections has one element per cluster. Different sections may be used concurrently.
	Sections []*ClusterSection

	w      io.Writer
	format Format
	// streamedFieldName is the name of the JSON field whose items are printed incrementally, if there is one.
	streamedFieldName string
	hasOutput         bool
}

// ClusterSection is one cluster's part of a listing. Printing blocks until all earlier sections have
// finished.
type ClusterSection struct {
	listing                   *ListingWriter
	cluster                   string
	prevSectionDoneCh, doneCh chan struct{}
	hasOutput                 bool
	// jsonWithoutList is a JSON object with everything except the streamed list.
	jsonWithoutList bytes.Buffer
	errorMessage    string

	columnWidths []int
	// bufferedSessions and principalTotals are printed after the last page of a session listing.
	bufferedSessions []inspect.SessionInfo
	principalTotals  map[string]PrincipalTotals
}

// NewListingWriter returns a listing with a part for each cluster.
func NewListingWriter(w io.Writer, f Format, clusters ...string) *ListingWriter {
	l := &ListingWriter{w: w, format: f}
	previousDone := make(chan struct{})
	close(previousDone)
	for _, name := range clusters {
		p := &ClusterSection{
			listing: l, cluster: name, prevSectionDoneCh: previousDone, doneCh: make(chan struct{}), principalTotals: map[string]PrincipalTotals{},
		}
		l.Sections, previousDone = append(l.Sections, p), p.doneCh
	}
	return l
}

// Format returns the format that Write expects.
func (c *ClusterSection) Format() Format {
	if c.listing.format == FormatYAML && len(c.listing.Sections) > 1 {
		return FormatJSON
	}
	return c.listing.format
}

// Write adds text that is already formatted and escaped.
func (c *ClusterSection) Write(text []byte) (int, error) {
	<-c.prevSectionDoneCh
	l := c.listing
	if len(l.Sections) > 1 && l.format != FormatTable {
		return c.jsonWithoutList.Write(text)
	}
	if len(l.Sections) > 1 && !c.hasOutput {
		if err := Fprintf(l.w, "%s# Cluster %s\n", EscapedLines(textIf(l.hasOutput, "\n")), c.cluster); err != nil {
			return 0, err
		}
		l.hasOutput, c.hasOutput = true, true
	}
	return l.w.Write(text)
}

// Finish ends this cluster's output and unblocks the next section. If the query failed, problem is the
// error message.
func (c *ClusterSection) Finish(problem string) {
	<-c.prevSectionDoneCh
	c.errorMessage = problem
	close(c.doneCh)
}

// jsonListTerminator closes a top-level list in indented JSON.
const jsonListTerminator = "\n  ]"

// streamItems appends items to the document's first list, which is named key.
func streamItems[T any](p *ClusterSection, key string, items []T, read client.ReadInfo) error {
	<-p.prevSectionDoneCh
	l := p.listing
	l.streamedFieldName = key
	if len(items) == 0 {
		return nil
	}
	data, err := json.MarshalIndent(jsonObject{key: items}, "", "  ")
	if err != nil {
		return err
	}
	data = insertWallTimes(data, read.WallTimeAt)
	// data is a complete document. Strip its footer, and keep its header only on the first page.
	if l.format == FormatYAML {
		data, err = toYAML(data)
		if err != nil {
			return err
		}
		if l.hasOutput {
			_, data, _ = bytes.Cut(data, []byte("\n"))
		}
	} else {
		data = prose.EscapeJSON(bytes.TrimSuffix(data, []byte(jsonListTerminator+"\n}")))
		if l.hasOutput {
			data = data[bytes.IndexByte(data, '['):]
			data[0] = ','
		}
	}
	l.hasOutput, p.hasOutput = true, true
	_, err = l.w.Write(data)
	return err
}

// listingSummary holds the fields that follow a streamed list.
type listingSummary struct {
	TotalMatches uint64            `json:"total"`
	Principals   []PrincipalTotals `json:"principals,omitzero"`
	ReadInfo     client.ReadInfo   `json:"read_info"`
}

func (c *ClusterSection) bufferSummary(s listingSummary) error {
	data, err := json.MarshalIndent(s, "", "  ")
	c.jsonWithoutList.Write(insertWallTimes(data, s.ReadInfo.WallTimeAt))
	return err
}

// Close completes the JSON or YAML document once all sections are done. If a cluster failed partway
// through its output, Close deliberately leaves the document unparsable, because shell pipelines
// usually ignore the exit code.
func (l *ListingWriter) Close() error {
	if l.format == FormatTable {
		return nil
	}
	if slices.ContainsFunc(l.Sections, func(p *ClusterSection) bool { return p.hasOutput && p.errorMessage != "" }) {
		return Fprintf(l.w, "\n[the listing is incomplete\n") // truncated YAML alone would still parse
	}
	fields, err := l.marshalUnstreamedFields()
	if err != nil || len(fields) == 0 {
		return err
	}
	switch {
	case l.streamedFieldName != "" && !l.hasOutput:
		fields = append([]byte("{\n  "+strconv.Quote(l.streamedFieldName)+": [],"), fields[1:]...)
	case l.hasOutput && l.format == FormatJSON:
		fields = append([]byte(jsonListTerminator+","), fields[1:]...)
	}
	return writeJSONOrYAML(l.w, l.format, "", fields)
}

// marshalUnstreamedFields returns the fields that were not streamed, as an indented JSON object.
func (l *ListingWriter) marshalUnstreamedFields() ([]byte, error) {
	if len(l.Sections) == 1 {
		return l.Sections[0].jsonWithoutList.Bytes(), nil
	}
	joined, err := mergeSections(l.Sections)
	if err != nil {
		return nil, err
	}
	return json.MarshalIndent(joined, "", "  ")
}

type jsonObject = map[string]any

func mergeSections(sections []*ClusterSection) (jsonObject, error) {
	joined, total := jsonObject{}, uint64(0)
	var clusters []jsonObject
	for _, section := range sections {
		fields := jsonObject{"cluster": section.cluster}
		clusters = append(clusters, fields)
		if section.errorMessage != "" {
			fields["problem"] = section.errorMessage
			continue
		}
		decoder := json.NewDecoder(&section.jsonWithoutList)
		decoder.UseNumber()
		if err := decoder.Decode(&fields); err != nil {
			return nil, err
		}
		if count, found := fields["total"].(json.Number); found {
			n, _ := strconv.ParseUint(count.String(), 10, 64)
			total += n
			joined["total"] = total
		}
		mergeClusterLists(joined, fields, section.cluster)
	}
	joined["clusters"] = clusters
	return joined, nil
}

func mergeClusterLists(to, from jsonObject, cluster string) {
	for name, value := range from {
		items, isList := value.([]any)
		if !isList {
			continue
		}
		for _, item := range items {
			if fields, ok := item.(jsonObject); ok {
				fields["cluster"] = cluster
			}
		}
		earlier, _ := to[name].([]any)
		to[name] = append(emptyIfNil(earlier), items...)
		delete(from, name)
	}
}
