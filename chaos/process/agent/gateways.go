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
	localAddr, err := net.ResolveTCPAddr("tcp", a.cfg.SourceAddr) // the relay identifies processes by source address
	if err != nil {
		return nil, err
	}
	plain := &net.Dialer{LocalAddr: localAddr}
	if (a.cfg.ClientIndex+uint64(a.cfg.Incarnation))%2 == 0 {
		return plain.DialContext(ctx, "tcp", a.cfg.RedisAddrs[node])
	}
	creds, err := localcluster.DirLayout{RootDir: a.cfg.Dir}.LoadClientCredentials()
	if err != nil {
		return nil, err
	}
	secure := tls.Dialer{NetDialer: plain, Config: creds.ClientTLS("")}
	secure.Config.NextProtos = nil // Redis clients do not use ALPN
	return secure.DialContext(ctx, "tcp", a.cfg.RedisAddrs[node])
}

func (a *agent) dialHTTP(ctx context.Context, node, protocol string) (net.Conn, error) {
	localAddr, err := net.ResolveTCPAddr("tcp", a.cfg.SourceAddr)
	if err != nil {
		return nil, err
	}
	creds, err := localcluster.DirLayout{RootDir: a.cfg.Dir}.LoadClientCredentials()
	if err != nil {
		return nil, err
	}
	secure := tls.Dialer{NetDialer: &net.Dialer{LocalAddr: localAddr}, Config: creds.ClientTLS(protocol)}
	return secure.DialContext(ctx, "tcp", a.cfg.NodeAddrs[node])
}
