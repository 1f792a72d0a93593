//go:build unix

package dev

import (
	"fmt"
	"io"

	"lockstep/gateway/uiproxy"
	"lockstep/internal/localcluster"
)

// DefaultHTTPPort is where a development cluster serves the web UI and the HTTP API without TLS.
const DefaultHTTPPort = 7410

// servePlain serves them to everybody on this machine, with the certificate of the cluster's clients, and returns their URL.
func servePlain(layout localcluster.Layout, plan *localcluster.Plan, port uint16) (address string, server io.Closer, err error) {
	listener, err := uiproxy.Listen(port)
	if err != nil && port == DefaultHTTPPort {
		listener, err = uiproxy.Listen(0)
	}
	if err != nil {
		return "", nil, fmt.Errorf("port %d is %w: choose another one with --http-port (%w)", port, localcluster.ErrBusy, err)
	}
	proxy := uiproxy.Proxy(uiproxy.Cluster{Addresses: plan.Addresses, Credentials: layout.Credentials})
	return "http://" + listener.Addr().String(), uiproxy.Serve(listener, proxy), nil
}
