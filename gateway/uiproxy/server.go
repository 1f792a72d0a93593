package uiproxy

import (
	"errors"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"connectrpc.com/connect"

	"lockstep/gateway/webui"
)

// Listen listens on a port of 127.0.0.1, or with 0 on any free one.
func Listen(port uint16) (net.Listener, error) {
	return net.Listen("tcp", "127.0.0.1:"+strconv.Itoa(int(port)))
}

// Serve serves the page in the background, and passes all other requests to api. The caller must close the result.
func Serve(listener net.Listener, api http.Handler) io.Closer {
	server := &http.Server{Handler: route(api), ReadHeaderTimeout: 10 * time.Second, Protocols: new(http.Protocols)}
	server.Protocols.SetHTTP1(true)
	server.Protocols.SetUnencryptedHTTP2(true)
	go func() { _ = server.Serve(listener) }() // it fails only after Close
	return server
}

func route(api http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		host := (&url.URL{Host: r.Host}).Hostname()
		switch {
		case host != "127.0.0.1" && host != "localhost": // another site can let its own name point to 127.0.0.1
			reject(w, r, connect.CodePermissionDenied, "not_permitted",
				errors.New("this port serves only the hosts 127.0.0.1 and localhost: for other hosts, use a node's TLS port"))
		case webui.Requested(r):
			webui.Serve(w, r)
		default:
			api.ServeHTTP(w, r)
		}
	})
}

func reject(w http.ResponseWriter, r *http.Request, code connect.Code, reason string, why error) {
	err := connect.NewError(code, why)
	err.Meta().Set("Lockstep-Reason", reason)
	_ = connect.NewErrorWriter().Write(w, r, err) // it fails if the caller has gone
}
