//go:build unix

package main

import (
	"log/slog"
	"net/http"
	"net/http/pprof"
	"strconv"

	"lockstep/cmd/internal/nodeconfig"
	"lockstep/cmd/lockstepd/internal/adminserver"
	"lockstep/cmd/lockstepd/internal/exitcode"
	"lockstep/cmd/lockstepd/internal/metrics"
	"lockstep/nodes"
	"lockstep/nodes/disk"
	"lockstep/transport/authn"
	"lockstep/transport/certreload"
)

// maxProfile is the maximum profile duration in seconds.
const maxProfile = 60

// adminConfig builds the admin HTTP server configuration. An unusable token file is not fatal, because
// a monitoring problem should not prevent the node from starting. Requests that need the token are
// rejected instead.
func adminConfig(
	s *nodeconfig.Settings, identity *certreload.Reloader, logger *slog.Logger,
) (adminserver.Config, *adminserver.Pair, error) {
	cfg := adminserver.Config{
		Open:   []string{"/healthz", "/readyz", "/may-stop"},
		Access: adminserver.Access{Token: s.Admin.Token, Principals: s.Admin.Principals, Hosts: s.Admin.Hosts},
	}
	if s.Admin.Listen == "" {
		return cfg, nil, nil
	}
	own, err := adminPair(s)
	if err != nil {
		return cfg, nil, err
	}
	if err := checkToken(s); err != nil {
		logger.Error("admin.token is unusable; requests with a token are rejected until its file is fixed", "reason", err)
	}
	if s.Admin.TLS() {
		cfg.TLS = adminserver.TLS(identity.HandshakeCredentials, own)
		cfg.Access.Identify = identity.Current().Identify // the name patterns are unaffected by certificate renewal
	} else {
		cfg.Access.Public = s.Admin.Token == ""
	}
	return cfg, own, nil
}

// checkToken returns an error if the configured token file is unusable.
func checkToken(s *nodeconfig.Settings) error {
	if s.Admin.Token == "" {
		return nil
	}
	return withRemedy(adminserver.CheckToken(s.Admin.Token), "")
}

// adminPair loads admin.certificate and admin.key. It returns nil if they are not configured.
func adminPair(s *nodeconfig.Settings) (*adminserver.Pair, error) {
	if s.Admin.Certificate == "" {
		return nil, nil //nolint:nilnil // the server uses the node's certificate
	}
	own, err := adminserver.LoadPair(s.Admin.Certificate, s.Admin.Key)
	if err != nil {
		return nil, coded(exitcode.Config, "admin.certificate and admin.key: %w", withRemedy(err, ""))
	}
	return own, nil
}

// adminDeps holds the data sources for the admin HTTP server and bug reports.
type adminDeps struct {
	node      *nodes.Node
	measured  *metrics.Metrics
	directory *disk.Directory
	identity  *certreload.Reloader
	own       *adminserver.Pair
	gate      *authn.Authenticator
}

// adminHandler serves health, status and metrics, and profiles if enabled.
func adminHandler(s *nodeconfig.Settings, d adminDeps) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("/", adminserver.HealthHandler(d.node))
	mux.Handle("GET /metrics", d.measured.Handler())
	if s.Admin.Pprof {
		one := make(chan struct{}, 1)
		handle := func(path string, h http.HandlerFunc) { mux.Handle(path, oneAtATime(one, h)) }
		handle("GET /debug/pprof/", pprof.Index)
		handle("GET /debug/pprof/cmdline", pprof.Cmdline)
		handle("GET /debug/pprof/profile", pprof.Profile)
		handle("GET /debug/pprof/symbol", pprof.Symbol)
		handle("POST /debug/pprof/symbol", pprof.Symbol)
		handle("GET /debug/pprof/trace", pprof.Trace)
	}
	return mux
}

// oneAtATime wraps a profiling handler so that it rejects concurrent requests and long profiles,
// because profiling can slow down the whole node.
func oneAtATime(one chan struct{}, next http.HandlerFunc) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if text := r.URL.Query().Get("seconds"); text != "" {
			if n, err := strconv.ParseFloat(text, 64); err != nil || !(n >= 0 && n <= maxProfile) {
				http.Error(w, "seconds must be a number from 0 to "+strconv.Itoa(maxProfile), http.StatusBadRequest)
				return
			}
		}
		select {
		case one <- struct{}{}:
			defer func() { <-one }()
			next(w, r)
		default:
			http.Error(w, "another profile or trace is being served: try again later", http.StatusServiceUnavailable)
		}
	})
}

// certificates returns the certificates to report in the expiry metric.
func (d adminDeps) certificates() []metrics.Certificate {
	now := d.identity.Current()
	all := []metrics.Certificate{{Name: "node", NotAfter: now.NotAfter}}
	for _, a := range now.CAs() {
		all = append(all, metrics.Certificate{Name: "CA " + a.ID, NotAfter: a.NotAfter})
	}
	if d.own != nil {
		all = append(all, metrics.Certificate{Name: "admin", NotAfter: d.own.Current().Leaf.NotAfter})
	}
	return all
}
