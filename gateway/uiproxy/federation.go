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
	// headerCluster sends a request to another cluster of the federation. headerClusters is in each response, and lists the clusters that
	// the proxy reaches, its own first. The names in both are percent-encoded.
	headerCluster  = "Lockstep-Cluster"
	headerClusters = "Lockstep-Clusters"

	routesPath = "/lockstep.v1.ClusterService/GetRoutes"
	// maxTable bounds a table in JSON.
	maxTable = 8 << 20
)

// federation chooses a cluster for each request. It learns their addresses from the tables that it passes on, never from a caller.
type federation struct {
	Cluster
	home http.Handler

	mu sync.Mutex
	// name is that of the own cluster. It is empty until the first table.
	name     string
	clusters routes.Clusters
	// others has a proxy for each further cluster that is not removed.
	others map[string]http.Handler
}

// Proxy returns a handler that passes each request to a node of a cluster, or of the one in its federation that the request names.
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
		reject(w, r, connect.CodeUnavailable, "no_member", fmt.Errorf("cluster %.100q is in no table that GetRoutes has returned here", name))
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

// announce sets headerClusters. Errors have it, too, so that the page finds the other clusters while its own one is down.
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

// inspect sees each response before the caller does.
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
			Name: c.GetName(), Stage: c.GetStage(), Addresses: c.GetAddresses(), Revision: c.GetRevision(),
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
