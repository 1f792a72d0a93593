package inspectcmd

import (
	"context"
	"errors"
	"slices"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/cmd/lockstep/internal/multiread"
)

// searchHistory searches every cluster's audit log, because a path's history remains in its old
// cluster after the path moves. It may return partial results along with an error.
func searchHistory(ctx context.Context, c *client.Client, q admin.HistoryQuery) (*admin.History, error) {
	if !c.Federated() {
		return admin.New(c).History(ctx, q)
	}
	clusters, err := c.Clusters(ctx)
	if err != nil {
		return nil, err
	}
	parts := make([]*admin.History, len(clusters))
	errs := multiread.ForEachCluster(clusters, func(i int, c *client.Cluster) (err error) {
		parts[i], err = admin.New(c).History(ctx, q)
		return err
	})
	all := &admin.History{Records: []admin.HistoryRecord{}}
	for i, part := range parts {
		name := clusters[i].Name()
		if errs[i] != nil {
			all.Nodes = append(all.Nodes, admin.HistoryNode{Node: "cluster " + name, Problem: "search failed"})
			continue
		}
		for k := range part.Records {
			part.Records[k].Cluster = name
		}
		for k := range part.Gaps {
			part.Gaps[k].Cluster = name
		}
		all.Records = mergeHistoryRecords(all.Records, part.Records)
		all.Gaps = append(all.Gaps, part.Gaps...)
		all.Nodes = append(all.Nodes, part.Nodes...)
		all.More = all.More || part.More || len(all.Records) > q.Limit
	}
	all.Records = all.Records[:min(len(all.Records), q.Limit)]
	return all, errors.Join(errs...)
}

// mergeHistoryRecords merges two logs by timestamp, newest first. Unlike sorting, this preserves the order
// within each log if a clock has jumped.
func mergeHistoryRecords(a, b []admin.HistoryRecord) []admin.HistoryRecord {
	merged := make([]admin.HistoryRecord, 0, len(a)+len(b))
	for len(a) > 0 && len(b) > 0 {
		if b[0].Time.After(a[0].Time) {
			a, b = b, a
		}
		merged = append(merged, a[0])
		a = a[1:]
	}
	return append(merged, slices.Concat(a, b)...)
}
