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

const maxProfileSeconds = 60

// newAdminConfig builds the admin HTTP server configuration. An unusable token file is not fatal, because
// a monitoring problem should not prevent the node from starting. Requests that need the token are
// rejected instead.
func newAdminConfig(
	s *nodeconfig.Settings, certReloader *certreload.Reloader, logger *slog.Logger,
) (adminserver.Config, *adminserver.KeyPair, error) {
	cfg := adminserver.Config{
		PublicPaths: []string{"/healthz", "/readyz", "/may-stop"},
		Access: adminserver.AccessControl{
			TokenFile: s.Admin.TokenFile, AllowedPrincipals: s.Admin.AllowedPrincipals, AllowedHosts: s.Admin.AllowedHosts,
		},
	}
	if s.Admin.ListenAddress == "" {
		return cfg, nil, nil
	}
	adminCert, err := loadAdminKeyPair(s)
	if err != nil {
		return cfg, nil, err
	}
	if err := checkAdminToken(s); err != nil {
		logger.Error("admin.token is unusable; requests with a token are rejected until its file is fixed", "reason", err)
	}
	if s.Admin.UsesTLS() {
		cfg.TLS = adminserver.NewTLSConfig(certReloader.HandshakeCredentials, adminCert)
		cfg.Access.IdentifyCert = certReloader.Current().Identify // the name patterns are unaffected by certificate renewal
	} else {
		cfg.Access.DisableAuth = s.Admin.TokenFile == ""
	}
	return cfg, adminCert, nil
}

func checkAdminToken(s *nodeconfig.Settings) error {
	if s.Admin.TokenFile == "" {
		return nil
	}
	return withSuggestedFix(adminserver.CheckTokenFile(s.Admin.TokenFile), "")
}

// loadAdminKeyPair loads admin.certificate and admin.key. It returns nil if they are not configured.
func loadAdminKeyPair(s *nodeconfig.Settings) (*adminserver.KeyPair, error) {
	if s.Admin.CertFile == "" {
		return nil, nil //nolint:nilnil // the server uses the node's certificate
	}
	pair, err := adminserver.LoadKeyPair(s.Admin.CertFile, s.Admin.KeyFile)
	if err != nil {
		return nil, exitErrorf(exitcode.InvalidConfig, "admin.certificate and admin.key: %w", withSuggestedFix(err, ""))
	}
	return pair, nil
}

type adminDeps struct {
	node          *nodes.Node
	metrics       *metrics.Metrics
	dataDir       *disk.Directory
	certReloader  *certreload.Reloader
	adminCert     *adminserver.KeyPair
	authenticator *authn.Authenticator
}

// newAdminHandler serves health, status and metrics, and profiles if enabled.
func newAdminHandler(s *nodeconfig.Settings, d adminDeps) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("/", adminserver.HealthHandler(d.node))
	mux.Handle("GET /metrics", d.metrics.Handler())
	if s.Admin.EnablePprof {
		semaphore := make(chan struct{}, 1)
		handle := func(path string, h http.HandlerFunc) { mux.Handle(path, limitProfiling(semaphore, h)) }
		handle("GET /debug/pprof/", pprof.Index)
		handle("GET /debug/pprof/cmdline", pprof.Cmdline)
		handle("GET /debug/pprof/profile", pprof.Profile)
		handle("GET /debug/pprof/symbol", pprof.Symbol)
		handle("POST /debug/pprof/symbol", pprof.Symbol)
		handle("GET /debug/pprof/trace", pprof.Trace)
	}
	return mux
}

// limitProfiling wraps a profiling handler so that it rejects concurrent requests and long profiles,
// because profiling can slow down the whole node.
func limitProfiling(semaphore chan struct{}, next http.HandlerFunc) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if text := r.URL.Query().Get("seconds"); text != "" {
			if n, err := strconv.ParseFloat(text, 64); err != nil || !(n >= 0 && n <= maxProfileSeconds) {
				http.Error(w, "seconds must be a number from 0 to "+strconv.Itoa(maxProfileSeconds), http.StatusBadRequest)
				return
			}
		}
		select {
		case semaphore <- struct{}{}:
			defer func() { <-semaphore }()
			next(w, r)
		default:
			http.Error(w, "another profile or trace is being served: try again later", http.StatusServiceUnavailable)
		}
	})
}

// certificates returns the certificates to report in the expiry metric.
func (d adminDeps) certificates() []metrics.Certificate {
	creds := d.certReloader.Current()
	all := []metrics.Certificate{{Name: "node", NotAfter: creds.NotAfter}}
	for _, a := range creds.CAs() {
		all = append(all, metrics.Certificate{Name: "CA " + a.ID, NotAfter: a.NotAfter})
	}
	if d.adminCert != nil {
		all = append(all, metrics.Certificate{Name: "admin", NotAfter: d.adminCert.Current().Leaf.NotAfter})
	}
	return all
}
