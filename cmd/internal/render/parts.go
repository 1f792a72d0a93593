package render

import (
	"bytes"
	"encoding/json"
	"io"
	"strconv"
)

// Part is what one cluster of a federation contributes to a listing.
type Part struct {
	Cluster string
	// Output is a table if the format is Table, and otherwise a JSON object. It may be empty.
	Output bytes.Buffer
	// Problem says why the cluster has not answered.
	Problem string
}

// WriteParts prints a table for each cluster that has one, or one document. That has the shape of a part, so that scripts keep working:
// its lists are joined, each of their items names its cluster, and "total" is the sum. The other fields are in the list "clusters".
func WriteParts(w io.Writer, f Format, parts []Part) error {
	if f != Table {
		joined, err := joinParts(parts)
		if err != nil {
			return err
		}
		return Document(w, f, joined)
	}
	var p page
	for i := range parts {
		if text := parts[i].Output.String(); text != "" {
			p.WriteString(onlyIf(p.Len() > 0, "\n"))
			p.printf("# Cluster %s\n%s", parts[i].Cluster, Lines(text))
		}
	}
	return p.print(w)
}

type object = map[string]any

func joinParts(parts []Part) (object, error) {
	joined, total := object{}, uint64(0)
	var clusters []object
	for i := range parts {
		part := &parts[i]
		fields := object{"cluster": part.Cluster}
		clusters = append(clusters, fields)
		if part.Problem != "" {
			fields["problem"] = part.Problem
			continue
		}
		decoder := json.NewDecoder(&part.Output)
		decoder.UseNumber()
		if err := decoder.Decode(&fields); err != nil {
			return nil, err
		}
		if count, found := fields["total"].(json.Number); found {
			n, _ := strconv.ParseUint(count.String(), 10, 64)
			total += n
			joined["total"] = total
		}
		moveLists(joined, fields, part.Cluster)
	}
	joined["clusters"] = clusters
	return joined, nil
}

// moveLists appends the lists of one cluster to those of the same names.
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
