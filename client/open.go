//go:build !wasip1

package client

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/user"
	"path/filepath"
	"strings"
	"time"

	"lockstep/internal/locate"
	"lockstep/transport"
	"lockstep/transport/choice"
	"lockstep/transport/clocks/system"
	"lockstep/transport/secure"
)

// Open connects to a cluster over TCP or QUIC, with mutual TLS. It fails if no node answers before ctx or the request
// timeout ends, which is 10 s by default.
//
// Open looks for the endpoints and certificates that the options leave out, in this order:
//
//   - the cluster of WithCluster, if a configuration file has it, and the file of WithConfigFile
//   - the environment variables LOCKSTEP_ENDPOINTS, and LOCKSTEP_CA, LOCKSTEP_CERT and LOCKSTEP_KEY;
//     then the data directory of a `lockstepd dev` cluster that LOCKSTEP_DATA names
//   - the cluster that LOCKSTEP_CLUSTER names, or the default cluster, of the configuration files:
//     /etc/lockstep/client.yaml and ~/.config/lockstep/client.yaml, or the one that LOCKSTEP_CONFIG
//     names
//   - the data directory ./data
//
// LOCKSTEP_TRANSPORT, LOCKSTEP_SERVER_NAME and LOCKSTEP_ONLY_ENDPOINTS set the defaults for
// [WithTransport], [WithServerName] and [WithOnlyEndpoints].
//
// `lockstep config` shows what a program without options would use.
//
// One client serves all goroutines of a program. Clients share no state, so a program that needs hundreds of them
// should open a few dozen at a time. A thousand busy clients in one process can starve each other with handshakes when
// they reconnect, and lose their sessions. Use one client with many sessions instead.
//
// Certificates in files may be renewed while the client runs: each new connection uses those that the files have then.
// A connection outlives its certificate, but not the trust in the authority that issued it.
//
// Errors:
//   - [ErrUnavailable]: no node answered before ctx or the request timeout ended.
//   - [ErrNotPermitted]: the client and the nodes do not accept each other's certificates.
//   - [ErrInvalid] with [ReasonWrongCluster] or [ReasonVersion]: the nodes belong to another cluster, or speak another
//     protocol version.
//   - [ErrInvalid]: the configuration is incomplete or invalid.
func Open(ctx context.Context, opts ...Option) (*Client, error) {
	o := &openOptions{connections: 1}
	for _, opt := range opts {
		if opt != nil { // Open(ctx, nil) means no option
			opt(o)
		}
	}
	found, err := o.find()
	if err != nil {
		return nil, err
	}
	network, release, err := o.openNetwork(found)
	if err != nil {
		return nil, err
	}
	c, err := New(ctx, o.config(found), Deps{
		Network: network, Clocks: system.Clocks(), Rand: system.Rand(), Logger: o.logger, Closed: release,
		Endpoints: func() []string { return o.findAgain(found) },
		Clusters:  func() []ConfiguredCluster { return o.otherClusters(found) },
	})
	if err != nil {
		release()
		return nil, located(err, found)
	}
	return c, nil
}

// openNetwork returns a network with the certificates, the server name and the transport that were found.
func (o *openOptions) openNetwork(found *locate.Found) (_ transport.Network, release func(), _ error) {
	credentials, err := newCredentials(o.pem, found, system.Clocks(), o.logger)
	if err != nil {
		return nil, nil, err
	}
	gate := secure.New(secure.Deps{Credentials: credentials.current, Logger: o.logger})
	network, err := choice.New(choice.DefaultConfig(transport.Name(found.Transport.Value)), choice.Deps{Auth: gate})
	if err != nil {
		return nil, nil, &Error{Op: opOpen, Err: ErrUnavailable, Detail: "the network cannot be used", Cause: err}
	}
	stop := credentials.follow(network)
	return network, func() {
		stop()
		_ = network.Close() // the client has closed all connections
	}, nil
}

func (o *openOptions) config(found *locate.Found) Config {
	cfg := DefaultConfig(found.Endpoints...)
	cfg.Cluster, cfg.Agent, cfg.Connections = found.Cluster.Value, cmp.Or(o.agent, self()), o.connections
	cfg.Host = hostname()
	cfg.PreferEndpoints, cfg.InBackground = o.preferEndpoints, o.inBackground
	cfg.OnlyEndpoints = found.OnlyEndpoints.Value == "true"
	cfg.NearestReads = o.nearestReads
	if o.breakerTimeout != nil {
		cfg.BreakerTimeout = *o.breakerTimeout
	}
	if o.logger != nil {
		cfg.LongWait = 10 * time.Second
	}
	if o.requestTimeoutSet {
		cfg.RequestTimeout = o.requestTimeout
	}
	return cfg
}

// self returns a readable name for this process, such as "app@web3[4711] worker".
func self() string {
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
	return strings.ToValidUTF8(name[:min(len(name), maxHost)], "")
}
