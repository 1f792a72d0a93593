package uiproxy

import (
	"bytes"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"

	"connectrpc.com/connect/v2"
	"google.golang.org/protobuf/encoding/protojson"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/api/routes"
)

const (
	// targetClusterHeader is the request header that selects a cluster in the federation.
	// knownClustersHeader is the response header that lists the known clusters, starting with the
	// home cluster. Names are percent-encoded.
	targetClusterHeader = "Lockstep-Cluster"
	knownClustersHeader = "Lockstep-Clusters"

	routeTableURLPath  = "/lockstep.v1.ClusterService/GetRoutes"
	maxRouteTableBytes = 8 << 20
)

// federationProxy routes each request to a cluster. Cluster addresses are taken from proxied GetRoutes
// responses, never from client input.
type federationProxy struct {
	ClusterConfig
	homeClusterProxy http.Handler

	mu sync.Mutex
	// homeClusterName is the home cluster's name. It is empty until a routing table has been received.
	homeClusterName string
	knownClusters   routes.Clusters
	// proxiesByCluster holds a proxy for every other cluster that has not been removed.
	proxiesByCluster map[string]http.Handler
}

// NewProxy returns a handler that forwards requests to the given cluster, or to the federation member
// selected by the Lockstep-Cluster header.
func NewProxy(target ClusterConfig) http.Handler {
	f := &federationProxy{ClusterConfig: target, proxiesByCluster: map[string]http.Handler{}}
	f.homeClusterProxy = f.newClusterProxy(target)
	return f
}

// ServeHTTP implements http.Handler.
func (f *federationProxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	name, err := url.PathUnescape(r.Header.Get(targetClusterHeader))
	target := f.proxyForCluster(name)
	if err != nil || target == nil {
		writeError(w, r, connect.CodeUnavailable, "not_joined", fmt.Errorf("unknown cluster %.100q: not found in any GetRoutes response", name))
		return
	}
	target.ServeHTTP(w, r)
}

func (f *federationProxy) proxyForCluster(name string) http.Handler {
	f.mu.Lock()
	defer f.mu.Unlock()
	if name == "" || name == f.homeClusterName {
		return f.homeClusterProxy
	}
	return f.proxiesByCluster[name]
}

func (f *federationProxy) clusterAddresses(name string) []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	c, _ := f.knownClusters.Find(name)
	return c.Addresses
}

// setClustersHeader sets knownClustersHeader. It is also set on errors so that the UI can reach
// other clusters while the home cluster is down.
func (f *federationProxy) setClustersHeader(h http.Header) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.homeClusterName == "" {
		return
	}
	names := []string{url.PathEscape(f.homeClusterName)}
	for _, name := range slices.Sorted(maps.Keys(f.proxiesByCluster)) {
		names = append(names, url.PathEscape(name))
	}
	h.Set(knownClustersHeader, strings.Join(names, ","))
}

func (f *federationProxy) learnClustersFromResponse(r *http.Response) error {
	defer f.setClustersHeader(r.Header)
	if r.Request.URL.Path != routeTableURLPath || r.Header.Get("Content-Type") != "application/json" {
		return nil
	}
	body, err := io.ReadAll(http.MaxBytesReader(nil, r.Body, maxRouteTableBytes))
	_ = r.Body.Close()
	r.Body = io.NopCloser(bytes.NewReader(body))
	var response lockstepv1.GetRoutesResponse
	if (protojson.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(body, &response) == nil {
		f.mergeRouteTable(response.GetRoutes().GetTable())
	}
	return err
}

func (f *federationProxy) mergeRouteTable(table *lockstepv1.RouteTable) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.homeClusterName == "" {
		f.homeClusterName = table.GetCluster()
	}
	for _, c := range table.GetClusters() {
		f.knownClusters = f.knownClusters.Merge(routes.Cluster{
			Name: c.GetName(), StateChanges: c.GetStateChanges(), Addresses: c.GetAddresses(), AddressRevision: c.GetAddressRevision(),
		})
	}
	for _, c := range f.knownClusters {
		switch {
		case c.State() == routes.StateRemoved:
			delete(f.proxiesByCluster, c.Name)
		case c.Name != f.homeClusterName && f.proxiesByCluster[c.Name] == nil:
			f.proxiesByCluster[c.Name] = f.newClusterProxy(ClusterConfig{Addresses: func() []string {
				return f.clusterAddresses(c.Name)
			}, Credentials: f.Credentials})
		}
	}
}
