//go:build unix

package main

import (
	"os"

	"lockstep/cmd/internal/nodeconfig"
	"lockstep/cmd/internal/version"
	"lockstep/cmd/lockstepd/internal/metrics"
	"lockstep/cmd/lockstepd/internal/report"
)

// setUpMonitoring attaches the metrics to a node and returns its bug reporter. Call it before starting the node.
func setUpMonitoring(s *nodeconfig.Config, d adminDeps, log *report.LogBuffer) *report.Reporter {
	d.metrics.SetDataSources(metrics.Deps{
		NodeID: s.NodeID, ClusterName: s.ClusterName, Version: version.String(),
		Stats: d.node.Stats, Problems: d.node.HealthProblems, ReplicationLag: d.node.Lag,
		BlockedRequests: d.node.BlockingAges, CapacityUsage: d.node.Capacity,
		DiskFreeBytes: d.dataDir.FreeBytes, Certificates: d.certificates, RejectedCertCount: d.authenticator.RejectedCertCount,
	})
	return report.New(report.Deps{
		Node: d.node, MetricSamples: d.metrics.Samples, LogBuffer: log,
		Version: version.String(), Configuration: s.FormatEffectiveConfig(), Environment: os.Environ(),
	})
}
