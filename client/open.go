//go:build !wasip1

package client

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"lockstep/internal/clientapi"
	"lockstep/internal/clientconfig"
	"lockstep/internal/configfile"
	"lockstep/transport"
	"lockstep/transport/authn"
	"lockstep/transport/certreload"
	"lockstep/transport/certs"
	"lockstep/transport/clocks"
	"lockstep/transport/clocks/system"
	"lockstep/transport/quictcp"
)

// Open connects to a cluster over TCP or QUIC using mutual TLS. It fails if no node responds before
// ctx is done or the request timeout (10s by default) expires.
//
// Endpoints and certificates that are not set by options are looked up in this order:
//
//   - the configuration selected by [WithCluster] or [WithConfigFile]
//   - the environment variables LOCKSTEP_ENDPOINTS, LOCKSTEP_CA, LOCKSTEP_CERT and LOCKSTEP_KEY
//   - the `lockstepd dev` data directory in LOCKSTEP_DATA
//   - the entry for LOCKSTEP_CLUSTER, or the default cluster, in /etc/lockstep/client.yaml and
//     ~/.config/lockstep/client.yaml (or in LOCKSTEP_CONFIG, if set)
//   - the data directory ./data
//
// LOCKSTEP_TRANSPORT, LOCKSTEP_SERVER_NAME and LOCKSTEP_ONLY_ENDPOINTS set the defaults for
// [WithTransport], [WithServerName] and [WithOnlyEndpoints]. Run `lockstep config` to see the settings
// that Open would use without options.
//
// The returned client is safe for concurrent use and should be reused. If a process opens many clients
// concurrently, their connection attempts are queued.
//
// Certificate files are reloaded for each new connection, so they can be rotated while the client is
// running. Existing connections are closed if their CA is no longer trusted.
//
// Errors:
//   - [ErrUnavailable]: no node responded in time.
//   - [ErrNotPermitted]: the client or server certificate was rejected.
//   - [ErrInvalid] with [ReasonWrongCluster] or [ReasonIncompatibleVersion]: the nodes belong to a different
//     cluster or use an incompatible protocol version.
//   - [ErrInvalid]: the configuration is incomplete or invalid.
func Open(ctx context.Context, opts ...Option) (*Client, error) {
	o := &openOptions{connections: 1}
	for _, opt := range opts {
		if opt != nil { // tolerate Open(ctx, nil)
			opt(o)
		}
	}
	found, err := o.findSettings()
	if err != nil {
		return nil, err
	}
	network, release, err := o.openNetwork(found)
	if err != nil {
		return nil, err
	}
	c, err := newClient(ctx, o.buildConfig(found), clientapi.Deps{
		Network: network, Clocks: system.Clocks(), Rand: system.Rand(), Logger: o.logger,
		WarningLogger: cmp.Or(o.logger, slog.Default()), OnClosed: release, LimitDials: true, MeterProvider: o.meterProvider,
		LoadEndpoints: func() []string { return o.reloadEndpoints(found) },
		LoadClusters:  func() []clientapi.ConfiguredCluster { return o.otherClusters(found) },
	})
	if err != nil {
		release()
		return nil, withConfigSource(err, found)
	}
	return c, nil
}

// openNetwork creates a network from the resolved certificates, server name and transport.
func (o *openOptions) openNetwork(found *clientconfig.ResolvedConfig) (_ transport.Network, release func(), _ error) {
	credentials, err := newCredentials(o.pemCredentials, found, system.Clocks(), o.logger)
	if err != nil {
		return nil, nil, err
	}
	gate := authn.New(authn.Deps{Credentials: credentials.current, Logger: o.logger})
	network, err := quictcp.New(quictcp.DefaultConfig(transport.Name(found.Transport.Value)), quictcp.Deps{Auth: gate})
	if err != nil {
		return nil, nil, &Error{Op: opOpen, Err: ErrUnavailable, Detail: "failed to set up the network", Cause: err}
	}
	stop := credentials.watchCertificates(network)
	return network, func() {
		stop()
		_ = network.Close() // the client has closed all connections
	}, nil
}

func (o *openOptions) buildConfig(found *clientconfig.ResolvedConfig) clientapi.Config {
	cfg := clientapi.DefaultConfig(found.Endpoints...)
	cfg.Cluster, cfg.Agent, cfg.Connections = found.Cluster.Value, cmp.Or(o.agent, defaultAgent()), o.connections
	cfg.Host = hostname()
	cfg.TTL = o.sessionTTL
	cfg.PreferEndpoints, cfg.BackgroundConnect = o.preferEndpoints, o.backgroundConnect
	cfg.OnlyEndpoints = found.OnlyEndpoints.Value == "true"
	cfg.NearestReads = o.nearestReads
	if o.breakerTimeout != nil {
		cfg.BreakerTimeout = *o.breakerTimeout
	}
	if o.logger != nil {
		cfg.LongWaitThreshold = 10 * time.Second
	}
	if o.requestTimeoutSet {
		cfg.RequestTimeout = o.requestTimeout
	}
	return cfg
}

// defaultAgent returns a readable name for this process, such as "app@web3[4711] worker".
func defaultAgent() string {
	name, host := "unknown", cmp.Or(hostname(), "unknown")
	if u, err := user.Current(); err == nil {
		name = u.Username
	}
	const maxBytes = 200
	text := fmt.Sprintf("%s@%s[%d] %s", name, host, os.Getpid(), filepath.Base(os.Args[0]))
	return strings.ToValidUTF8(text[:min(len(text), maxBytes)], "?")
}

// hostname returns the name of this machine as a valid Config.Host, or "" if it is unknown.
func hostname() string {
	name, _ := os.Hostname()
	return strings.ToValidUTF8(name[:min(len(name), maxHostBytes)], "")
}

// findSettings returns endpoints and certificates from the options, the environment, the configuration files
// or the data directory.
func (o *openOptions) findSettings() (*clientconfig.ResolvedConfig, error) {
	if o.pemCredentials != nil && (o.ca != "" || o.cert != "" || o.key != "") {
		return nil, newConfigError(nil, "WithTLS and WithTLSFiles are mutually exclusive")
	}
	found, err := clientconfig.Resolve(o.toConfigOptions())
	if err != nil {
		return nil, newConfigError(err, "")
	}
	return found, nil
}

func (o *openOptions) toConfigOptions() clientconfig.Options {
	return clientconfig.Options{
		Endpoints: o.endpoints, CA: o.ca, Cert: o.cert, Key: o.key, HasCertificates: o.pemCredentials != nil,
		DataDir: o.dataDir, Cluster: o.cluster, ConfigFile: o.configFile, Transport: o.transport,
		ServerName: o.serverName, OnlyEndpoints: o.onlyEndpoints,
	}
}

// reloadEndpoints rereads the configuration and returns the cluster's current endpoints, or nil.
func (o *openOptions) reloadEndpoints(before *clientconfig.ResolvedConfig) []string {
	now, err := clientconfig.Resolve(o.toConfigOptions())
	if err != nil || now.Cluster.Value != before.Cluster.Value {
		return nil
	}
	return now.Endpoints
}

func newConfigError(cause error, format string, args ...any) error {
	return &Error{Op: opOpen, Err: ErrInvalid, Detail: fmt.Sprintf(format, args...), Cause: cause}
}

// withConfigSource annotates a connection error with the source of the endpoints and certificates, unless they
// were passed as options.
func withConfigSource(err error, found *clientconfig.ResolvedConfig) error {
	var failed *Error
	from := found.DescribeSources()
	if !errors.As(err, &failed) || from == "" || errors.Is(err, ErrInvalid) && failed.Reason == "" {
		return err
	}
	more := *failed
	switch {
	case more.Detail == "" && more.Cause != nil:
		more.Cause = fmt.Errorf("%w (%s)", more.Cause, from)
	case more.Detail != "":
		more.Detail += "; " + from
	default:
		more.Detail = from
	}
	return &more
}

// otherClusters returns the configured clusters that share our CA and so may be in the same
// federation. It returns nil if the configuration cannot be read.
func (o *openOptions) otherClusters(found *clientconfig.ResolvedConfig) (others []clientapi.ConfiguredCluster) {
	all, err := clientconfig.LoadClusters(o.toConfigOptions())
	if err != nil {
		return nil
	}
	own := o.pemCredentials
	if own == nil {
		read, _ := found.ReadCredentials()
		own = &read
	}
	for _, c := range all.Clusters {
		if ca, _ := configfile.Read(c.CA); !haveCommonCertificate(own.CA, ca) {
			continue
		}
		other := clientapi.ConfiguredCluster{Name: c.Name, Endpoints: c.Endpoints, OnlyEndpoints: c.OnlyEndpoints == "true"}
		settings := *found
		settings.ServerName.Value = c.ServerName
		settings.Transport.Value = cmp.Or(o.transport, c.Transport, found.Transport.Value)
		if settings.ServerName != found.ServerName || settings.Transport != found.Transport {
			other.OpenNetwork = func() (transport.Network, func(), error) { return o.openNetwork(&settings) }
		}
		others = append(others, other)
	}
	return others
}

// haveCommonCertificate reports whether two CA bundles have a CA in common. A bundle contains two
// during CA rotation. An invalid bundle contains none.
func haveCommonCertificate(a, b []byte) bool {
	first, _ := certs.ParseBundle(a)
	second, _ := certs.ParseBundle(b)
	return slices.ContainsFunc(first, func(ca *x509.Certificate) bool { return slices.ContainsFunc(second, ca.Equal) })
}

// certReloadInterval is how often a client looks for changed certificate files while it is connected.
const certReloadInterval = time.Minute

// clientCredentials holds the client's certificates. Files are reloaded for each new connection, so that a
// long-running client picks up renewed certificates.
type clientCredentials struct {
	reloader *certreload.Reloader
	// isStatic is set if the certificates came from WithTLS and cannot be reloaded.
	isStatic bool
}

// newCredentials loads the given certificates, or the configured files if given is nil. It returns
// ErrInvalid on failure.
func newCredentials(
	given *clientconfig.PEMCredentials, found *clientconfig.ResolvedConfig, clocks clocks.Clocks, logger *slog.Logger,
) (*clientCredentials, error) {
	if logger == nil {
		logger = slog.New(slog.DiscardHandler)
	}
	names, from := certs.KeyPair{}, "the given bytes"
	var files clientconfig.ResolvedConfig
	if given == nil {
		files = *found
		for _, name := range []*string{&files.CA.Value, &files.Cert.Value, &files.Key.Value} {
			*name = absolutePath(*name)
		}
		names, from = certs.KeyPair{CertFile: files.Cert.Value, KeyFile: files.Key.Value, CAFile: files.CA.Value}, files.Cert.Value
	}
	read := func() (certreload.CredentialFiles, error) {
		if given != nil {
			return certreload.CredentialFiles(*given), nil
		}
		p, err := files.ReadCredentials()
		return certreload.CredentialFiles(p), err
	}
	first, err := read()
	if err != nil {
		return nil, newConfigError(err, "")
	}
	keeper, err := certreload.New(first, certreload.Deps{
		ReadFiles: read,
		LoadCredentials: func(f certreload.CredentialFiles) (*certs.Credentials, error) {
			return loadClientCertificate(f, names, found.ServerName.Value, clocks.Wall)
		},
		Clock:  clocks.Mono,
		Logger: logger,
	})
	if err != nil {
		return nil, newConfigError(err, "certificates from %s", from)
	}
	return &clientCredentials{reloader: keeper, isStatic: given != nil}, nil
}

// absolutePath resolves a file name so that it is unaffected by later changes to the working directory.
func absolutePath(name string) string {
	if full, err := filepath.Abs(name); err == nil && name != clientconfig.InlinePEMPlaceholder {
		return full
	}
	return name
}

func loadClientCertificate(
	f certreload.CredentialFiles, names certs.KeyPair, serverName string, wall func() time.Time,
) (*certs.Credentials, error) {
	names.Cert, names.Key = f.Cert, f.Key
	own, err := certs.Load(f.CA, names, wall)
	if err != nil {
		return nil, err
	}
	if own.Node != "" {
		return nil, fmt.Errorf("%w: it belongs to node %s; use a client certificate", certs.ErrWrongCertType, own.Node)
	}
	own.ServerName = serverName
	return own, nil
}

// current returns the credentials for a new connection.
func (c *clientCredentials) current() *certs.Credentials {
	if !c.isStatic {
		c.reloader.ReloadIfChanged()
	}
	return c.reloader.Current()
}

// watchCertificates monitors the certificates until stop is called. It closes connections to nodes that are no
// longer trusted and warns about upcoming expiry.
func (c *clientCredentials) watchCertificates(network certreload.StaleConnSource) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	go c.reloader.Watch(ctx, certReloadInterval, network)
	return cancel
}
