package render

import (
	"bytes"
	"encoding/json"
	"io"
	"slices"
	"strconv"

	"lockstep/client"
	"lockstep/internal/prose"
)

// Listing prints the results of one or more clusters as they arrive.
//
// For a federation, it prints one table per cluster, or a single JSON or YAML document. The document
// has the same shape as for one cluster, so scripts keep working: lists are concatenated, each item
// includes its cluster, and "total" is the sum. The remaining fields are listed under "clusters".
type Listing struct {
	// Parts has one element per cluster. Different parts may be used concurrently.
	Parts []*Part

	w      io.Writer
	format Format
	// key is the name of the JSON field whose items are printed incrementally, if there is one.
	key string
	// started is set once any part has printed something.
	started bool
}

// Part is the section of a Listing for one cluster. Printing blocks until all earlier parts have finished.
type Part struct {
	listing     *Listing
	cluster     string
	turn, ended chan struct{}
	started     bool
	// fields is a JSON object with everything except the streamed list.
	fields  bytes.Buffer
	problem string

	// widths holds the column widths of the streamed table.
	widths []int
	// sessions and sums are printed after the last page of a session listing.
	sessions []client.SessionInfo
	sums     map[string]PrincipalSum
}

// NewListing returns a listing with a part for each cluster.
func NewListing(w io.Writer, f Format, clusters ...string) *Listing {
	l := &Listing{w: w, format: f}
	turn := make(chan struct{})
	close(turn)
	for _, name := range clusters {
		p := &Part{listing: l, cluster: name, turn: turn, ended: make(chan struct{}), sums: map[string]PrincipalSum{}}
		l.Parts, turn = append(l.Parts, p), p.ended
	}
	return l
}

// Format returns the format that Write expects.
func (p *Part) Format() Format {
	if p.listing.format == YAML && len(p.listing.Parts) > 1 {
		return JSON
	}
	return p.listing.format
}

// Write adds text that is already formatted and escaped.
func (p *Part) Write(text []byte) (int, error) {
	<-p.turn
	l := p.listing
	if len(l.Parts) > 1 && l.format != Table {
		return p.fields.Write(text)
	}
	if len(l.Parts) > 1 && !p.started {
		if err := Fprintf(l.w, "%s# Cluster %s\n", Lines(onlyIf(l.started, "\n")), p.cluster); err != nil {
			return 0, err
		}
		l.started, p.started = true, true
	}
	return l.w.Write(text)
}

// End finishes this cluster's output and unblocks the next Part. If the query failed, problem is the
// error message.
func (p *Part) End(problem string) {
	<-p.turn
	p.problem = problem
	close(p.ended)
}

// listEnd closes a top-level list in indented JSON.
const listEnd = "\n  ]"

// streamItems appends items to the document's first list, which is named key.
func streamItems[T any](p *Part, key string, items []T, read client.ReadInfo) error {
	<-p.turn
	l := p.listing
	l.key = key
	if len(items) == 0 {
		return nil
	}
	data, err := json.MarshalIndent(object{key: items}, "", "  ")
	if err != nil {
		return err
	}
	data = addTimes(data, read.At)
	// data is a complete document. Strip its footer, and keep its header only on the first page.
	if l.format == YAML {
		data, err = toYAML(data)
		if err != nil {
			return err
		}
		if l.started {
			_, data, _ = bytes.Cut(data, []byte("\n"))
		}
	} else {
		data = prose.EscapeJSON(bytes.TrimSuffix(data, []byte(listEnd+"\n}")))
		if l.started {
			data = data[bytes.IndexByte(data, '['):]
			data[0] = ','
		}
	}
	l.started, p.started = true, true
	_, err = l.w.Write(data)
	return err
}

// summary holds the fields that follow a streamed list.
type summary struct {
	Total      uint64          `json:"total"`
	Principals []PrincipalSum  `json:"principals,omitzero"`
	ReadInfo   client.ReadInfo `json:"read_info"`
}

func (p *Part) summarize(s summary) error {
	data, err := json.MarshalIndent(s, "", "  ")
	p.fields.Write(addTimes(data, s.ReadInfo.At))
	return err
}

// Close completes the JSON or YAML document after all parts have ended. If a cluster failed partway
// through its output, Close deliberately leaves the document unparsable, because shell pipelines
// usually ignore the exit code.
func (l *Listing) Close() error {
	if l.format == Table {
		return nil
	}
	if slices.ContainsFunc(l.Parts, func(p *Part) bool { return p.started && p.problem != "" }) {
		return Fprintf(l.w, "\n[the listing is incomplete\n") // truncated YAML alone would still parse
	}
	fields, err := l.remainingFields()
	if err != nil || len(fields) == 0 {
		return err
	}
	switch {
	case l.key != "" && !l.started:
		fields = append([]byte("{\n  "+strconv.Quote(l.key)+": [],"), fields[1:]...)
	case l.started && l.format == JSON:
		fields = append([]byte(listEnd+","), fields[1:]...)
	}
	return encode(l.w, l.format, "", fields)
}

// remainingFields returns the fields that were not streamed, as an indented JSON object.
func (l *Listing) remainingFields() ([]byte, error) {
	if len(l.Parts) == 1 {
		return l.Parts[0].fields.Bytes(), nil
	}
	joined, err := joinParts(l.Parts)
	if err != nil {
		return nil, err
	}
	return json.MarshalIndent(joined, "", "  ")
}

type object = map[string]any

func joinParts(parts []*Part) (object, error) {
	joined, total := object{}, uint64(0)
	var clusters []object
	for _, part := range parts {
		fields := object{"cluster": part.cluster}
		clusters = append(clusters, fields)
		if part.problem != "" {
			fields["problem"] = part.problem
			continue
		}
		decoder := json.NewDecoder(&part.fields)
		decoder.UseNumber()
		if err := decoder.Decode(&fields); err != nil {
			return nil, err
		}
		if count, found := fields["total"].(json.Number); found {
			n, _ := strconv.ParseUint(count.String(), 10, 64)
			total += n
			joined["total"] = total
		}
		moveLists(joined, fields, part.cluster)
	}
	joined["clusters"] = clusters
	return joined, nil
}

// moveLists appends each of a cluster's lists to the combined list with the same key.
func moveLists(to, from object, cluster string) {
	for name, value := range from {
		items, isList := value.([]any)
		if !isList {
			continue
		}
		for _, item := range items {
			if fields, is := item.(object); is {
				fields["cluster"] = cluster
			}
		}
		earlier, _ := to[name].([]any)
		to[name] = append(nonNil(earlier), items...)
		delete(from, name)
	}
}
