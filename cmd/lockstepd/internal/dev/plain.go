//go:build unix

package dev

import (
	"fmt"
	"io"

	"lockstep/gateway/uiproxy"
	"lockstep/internal/localcluster"
)

// DefaultHTTPPort is the default port for the plaintext HTTP API and the web UI.
const DefaultHTTPPort = 7410

// servePlaintextHTTP serves the web UI and the HTTP API without TLS or authentication, and returns the base
// URL. It proxies requests to the cluster using the operator's client certificate.
func servePlaintextHTTP(layout localcluster.DirLayout, topology *localcluster.Topology, port uint16) (address string,
	server io.Closer, err error,
) {
	listen := uiproxy.Listen
	if topology.AdvertiseHost != "" {
		listen = listenOnAllInterfaces
	}
	listener, err := listen(port)
	if err != nil && port == DefaultHTTPPort {
		listener, err = listen(0)
	}
	if err != nil {
		return "", nil, fmt.Errorf("port %d is %w: choose a different port with --http-port (%w)", port, localcluster.ErrInUse, err)
	}
	proxy := uiproxy.NewProxy(uiproxy.ClusterConfig{Addresses: topology.LocalAddresses, Credentials: layout.LoadClientCredentials})
	if topology.AdvertiseHost != "" {
		server = uiproxy.Serve(listener, withClientFileServer(layout, proxy), topology.AdvertiseHost)
		return "http://" + localcluster.WithHost(listener.Addr().String(), topology.AdvertiseHost), server, nil
	}
	return "http://" + listener.Addr().String(), uiproxy.Serve(listener, proxy), nil
}
