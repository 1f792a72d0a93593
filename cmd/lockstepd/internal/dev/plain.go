//go:build unix

package dev

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"strconv"
	"time"

	"connectrpc.com/connect"

	"lockstep/internal/launch"
)

// DefaultHTTPPort is where a development cluster serves the HTTP API without TLS.
const DefaultHTTPPort = 7410

// servePlain serves the HTTP API on loopback without TLS, and returns its URL. It passes each request to a node, with the certificate
// of the cluster's clients. So nodes have no code that serves anybody without credentials.
func servePlain(layout launch.Layout, plan *launch.Plan, port int) (address string, server io.Closer, err error) {
	own, err := layout.Credentials()
	if err != nil {
		return "", nil, err
	}
	listener, err := net.Listen("tcp", "127.0.0.1:"+strconv.Itoa(port))
	if err != nil && port == DefaultHTTPPort {
		listener, err = net.Listen("tcp", "127.0.0.1:0")
	}
	if err != nil {
		return "", nil, fmt.Errorf("port %d is %w: choose another one with --http-port (%w)", port, launch.ErrBusy, err)
	}
	plain := &http.Server{Handler: local(proxy(plan, own.ClientTLS("h2"))), ReadHeaderTimeout: 10 * time.Second}
	plain.Protocols = new(http.Protocols)
	plain.Protocols.SetHTTP1(true)
	plain.Protocols.SetUnencryptedHTTP2(true)
	go func() { _ = plain.Serve(listener) }() // it fails only after Close
	return "http://" + listener.Addr().String(), plain, nil
}

// proxy passes requests to the first node that answers.
func proxy(plan *launch.Plan, cfg *tls.Config) http.Handler {
	dialer := tls.Dialer{NetDialer: &net.Dialer{Timeout: 3 * time.Second}, Config: cfg}
	return &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(&url.URL{Scheme: "https", Host: cfg.ServerName})
			// Java asks for an upgrade to HTTP/2 by default. HTTP/2 itself forbids these headers.
			r.Out.Header.Del("Upgrade")
			r.Out.Header.Del("Connection")
			if origins := r.In.Header["Origin"]; origins != nil { // the node judges it, even if the header Connection names it
				r.Out.Header["Origin"] = origins
			}
		},
		Transport: &http.Transport{
			ForceAttemptHTTP2: true, HTTP2: &http.HTTP2Config{SendPingTimeout: 2 * time.Second, PingTimeout: 3 * time.Second},
			IdleConnTimeout: 5 * time.Second,
			DialTLSContext: func(ctx context.Context, network, _ string) (conn net.Conn, err error) {
				for _, address := range plan.Addresses() {
					conn, err = dialer.DialContext(ctx, network, address)
					if err == nil {
						break
					}
				}
				return conn, err
			},
		},
		ErrorLog: log.New(io.Discard, "", 0),
		ErrorHandler: func(w http.ResponseWriter, r *http.Request, err error) {
			refuse(w, r, connect.CodeUnavailable, "unknown_outcome", fmt.Errorf("no node answered: retry the request (%w)", err))
		},
	}
}

// local refuses requests for other names. A web page can let its own name point to 127.0.0.1.
func local(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if host := (&url.URL{Host: r.Host}).Hostname(); host != "127.0.0.1" && host != "localhost" {
			refuse(w, r, connect.CodePermissionDenied, "not_permitted",
				errors.New("this port serves only the hosts 127.0.0.1 and localhost: for other hosts, use a node's TLS port"))
			return
		}
		next.ServeHTTP(w, r)
	})
}

func refuse(w http.ResponseWriter, r *http.Request, code connect.Code, reason string, why error) {
	err := connect.NewError(code, why)
	err.Meta().Set("Lockstep-Reason", reason)
	_ = connect.NewErrorWriter().Write(w, r, err) // it fails if the caller has gone
}
