package top

import (
	"context"
	"errors"
	"time"

	"lockstep/client"
	"lockstep/cmd/internal/render"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/cmd/lockstep/internal/multiread"
)

// clusterSampleTimeout limits how long one slow cluster can delay a federation-wide sample. It allows time
// for the remaining requests after a node's status request times out.
const clusterSampleTimeout = multiread.NodeStatusTimeout + 3*time.Second

func (s *Sampler) sampleFederation(ctx context.Context) (render.TopSample, error) {
	clusters, err := s.Client.Clusters(ctx)
	if err != nil {
		return render.TopSample{}, err
	}
	earlier := s.samplersByCluster
	s.samplersByCluster = map[string]*Sampler{}
	for _, c := range clusters {
		s.samplersByCluster[c.Name()] = earlier[c.Name()]
		if earlier[c.Name()] == nil {
			s.samplersByCluster[c.Name()] = &Sampler{FetchNodeStatuses: s.FetchNodeStatuses, Prefix: s.Prefix}
		}
	}
	ctx, cancel := context.WithTimeout(ctx, clusterSampleTimeout)
	defer cancel()
	parts := make([]render.TopSample, len(clusters))
	failed := errors.Join(multiread.ForEachCluster(clusters, func(i int, c *client.Cluster) error {
		err := multiread.AwaitMemberDiscovery(ctx, c)
		if err == nil {
			parts[i], err = s.samplersByCluster[c.Name()].sampleCluster(ctx, c)
		}
		parts[i].Cluster.Cluster = c.Name()
		if err != nil {
			parts[i].Cluster.ConnectionProblem = cli.FormatError(err)
		}
		return err
	})...)
	if errors.Is(failed, client.ErrNotPermitted) {
		return render.TopSample{}, failed
	}
	return render.MergeTopSamples(parts), nil
}
