//go:build unix

package main

import (
	"os"

	"lockstep/cmd/internal/nodeconfig"
	"lockstep/cmd/internal/version"
	"lockstep/cmd/lockstepd/internal/metrics"
	"lockstep/cmd/lockstepd/internal/report"
)

// monitor attaches the metrics to a node and returns its bug reporter. Call it before starting the node.
func monitor(s *nodeconfig.Loaded, d adminDeps, log *report.Log) *report.Reporter {
	d.measured.Attach(metrics.Deps{
		Node: s.Node, Cluster: s.Cluster, Version: version.String(),
		Stats: d.node.Stats, Problems: d.node.Problems, Lag: d.node.Lag, Blocked: d.node.BlockingAges, Capacity: d.node.Capacity,
		DiskFree: d.directory.FreeBytes, Certificates: d.certificates, RejectedCertificates: d.gate.RejectedCertCount,
	})
	return report.New(report.Deps{
		Node: d.node, Samples: d.measured.Samples, Log: log,
		Version: version.String(), Configuration: s.Explain(), Environment: os.Environ(),
	})
}
