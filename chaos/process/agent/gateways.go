//go:build unix

package agent

import (
	"context"
	"crypto/tls"
	"net"

	"lockstep/internal/localcluster"
)

// dialRedis connects to a node's Redis port. Half of the processes use mutual TLS, and the rest use plaintext.
func (a *agent) dialRedis(ctx context.Context, node string) (net.Conn, error) {
	from, err := net.ResolveTCPAddr("tcp", a.begin.From) // the relay identifies processes by source address
	if err != nil {
		return nil, err
	}
	plain := &net.Dialer{LocalAddr: from}
	if (a.begin.ClientNumber+uint64(a.begin.Incarnation))%2 == 0 {
		return plain.DialContext(ctx, "tcp", a.begin.Redis[node])
	}
	own, err := localcluster.Layout{Root: a.begin.Dir}.Credentials()
	if err != nil {
		return nil, err
	}
	secure := tls.Dialer{NetDialer: plain, Config: own.ClientTLS("")}
	secure.Config.NextProtos = nil // Redis clients do not use ALPN
	return secure.DialContext(ctx, "tcp", a.begin.Redis[node])
}

// dialHTTP connects to a node's HTTP API.
func (a *agent) dialHTTP(ctx context.Context, node, protocol string) (net.Conn, error) {
	from, err := net.ResolveTCPAddr("tcp", a.begin.From)
	if err != nil {
		return nil, err
	}
	own, err := localcluster.Layout{Root: a.begin.Dir}.Credentials()
	if err != nil {
		return nil, err
	}
	secure := tls.Dialer{NetDialer: &net.Dialer{LocalAddr: from}, Config: own.ClientTLS(protocol)}
	return secure.DialContext(ctx, "tcp", a.begin.Nodes[node])
}
