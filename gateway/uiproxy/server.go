package uiproxy

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"connectrpc.com/connect/v2"

	"lockstep/gateway/apierror"
	"lockstep/gateway/webui"
)

// Listen listens on 127.0.0.1. If port is 0, it picks a free port.
func Listen(port uint16) (net.Listener, error) {
	return net.Listen("tcp", "127.0.0.1:"+strconv.Itoa(int(port)))
}

// Serve serves the web UI in the background and passes all other requests to api. It only accepts
// requests addressed to 127.0.0.1, localhost or one of extraHosts. The caller must close the result.
func Serve(listener net.Listener, api http.Handler, extraHosts ...string) io.Closer {
	server := &http.Server{Handler: newRootHandler(api, extraHosts...), ReadHeaderTimeout: 10 * time.Second, Protocols: new(http.Protocols)}
	server.Protocols.SetHTTP1(true)
	server.Protocols.SetUnencryptedHTTP2(true)
	go func() { _ = server.Serve(listener) }() // it fails only after Close
	return server
}

func newRootHandler(api http.Handler, extraHosts ...string) http.Handler {
	hosts := slices.Compact(slices.Sorted(slices.Values(append([]string{"127.0.0.1", "localhost"}, extraHosts...))))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		host := (&url.URL{Host: r.Host}).Hostname()
		switch {
		case !slices.Contains(hosts, host): // prevents DNS rebinding attacks
			writeError(w, r, connect.CodePermissionDenied, "not_permitted",
				fmt.Errorf("host %.100q is not allowed on this port: use %s, or connect to a node's TLS port", host, strings.Join(hosts, " or ")))
		case webui.IsUIRequest(r):
			webui.Serve(w, r)
		default:
			api.ServeHTTP(w, r)
		}
	})
}

func writeError(w http.ResponseWriter, r *http.Request, code connect.Code, reason string, cause error) {
	apierror.New(code, reason, cause.Error()).Respond(w, r)
}
