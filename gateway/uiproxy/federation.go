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

	"connectrpc.com/connect"
	"google.golang.org/protobuf/encoding/protojson"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/api/routes"
)

const (
	// headerCluster is the request header that selects a cluster in the federation. headerClusters is the response
	// header that lists the known clusters, starting with the home cluster. Names are percent-encoded.
	headerCluster  = "Lockstep-Cluster"
	headerClusters = "Lockstep-Clusters"

	routesPath = "/lockstep.v1.ClusterService/GetRoutes"
	// maxTable is the maximum size of a JSON-encoded routing table.
	maxTable = 8 << 20
)

// federation routes each request to a cluster. Cluster addresses are taken from proxied GetRoutes
// responses, never from client input.
type federation struct {
	Cluster
	home http.Handler

	mu sync.Mutex
	// name is the home cluster's name. It is empty until a routing table has been received.
	name     string
	clusters routes.Clusters
	// others holds a proxy for every other cluster that has not been removed.
	others map[string]http.Handler
}

// Proxy returns a handler that forwards requests to the given cluster, or to the federation member
// selected by the Lockstep-Cluster header.
func Proxy(to Cluster) http.Handler {
	f := &federation{Cluster: to, others: map[string]http.Handler{}}
	f.home = f.proxy(to)
	return f
}

// ServeHTTP implements http.Handler.
func (f *federation) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	name, err := url.PathUnescape(r.Header.Get(headerCluster))
	to := f.find(name)
	if err != nil || to == nil {
		reject(w, r, connect.CodeUnavailable, "not_joined", fmt.Errorf("unknown cluster %.100q: not found in any GetRoutes response", name))
		return
	}
	to.ServeHTTP(w, r)
}

func (f *federation) find(name string) http.Handler {
	f.mu.Lock()
	defer f.mu.Unlock()
	if name == "" || name == f.name {
		return f.home
	}
	return f.others[name]
}

func (f *federation) addressesOf(name string) []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	c, _ := f.clusters.Find(name)
	return c.Addresses
}

// announce sets headerClusters. It is also set on errors so that the UI can reach other clusters while
// the home cluster is down.
func (f *federation) announce(h http.Header) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.name == "" {
		return
	}
	names := []string{url.PathEscape(f.name)}
	for _, name := range slices.Sorted(maps.Keys(f.others)) {
		names = append(names, url.PathEscape(name))
	}
	h.Set(headerClusters, strings.Join(names, ","))
}

// inspect updates the cluster list from GetRoutes responses.
func (f *federation) inspect(r *http.Response) error {
	defer f.announce(r.Header)
	if r.Request.URL.Path != routesPath || r.Header.Get("Content-Type") != "application/json" {
		return nil
	}
	body, err := io.ReadAll(http.MaxBytesReader(nil, r.Body, maxTable))
	_ = r.Body.Close()
	r.Body = io.NopCloser(bytes.NewReader(body))
	var response lockstepv1.GetRoutesResponse
	if (protojson.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(body, &response) == nil {
		f.learn(response.GetRoutes().GetTable())
	}
	return err
}

func (f *federation) learn(table *lockstepv1.RouteTable) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.name == "" {
		f.name = table.GetCluster()
	}
	for _, c := range table.GetClusters() {
		f.clusters = f.clusters.Merge(routes.Cluster{
			Name: c.GetName(), StateChanges: c.GetStateChanges(), Addresses: c.GetAddresses(), AddressRevision: c.GetAddressRevision(),
		})
	}
	for _, c := range f.clusters {
		switch {
		case c.State() == routes.Removed:
			delete(f.others, c.Name)
		case c.Name != f.name && f.others[c.Name] == nil:
			f.others[c.Name] = f.proxy(Cluster{Addresses: func() []string { return f.addressesOf(c.Name) }, Credentials: f.Credentials})
		}
	}
}
