package peers

import (
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/fairshare"
	"lockstep/transport"
)

// ClientConn is a client connection using any protocol. transport.Conn implements it.
type ClientConn interface {
	Peer() transport.Peer
	// Close closes the connection. It must not block.
	Close(reason string) error
}

// AdmitClient registers a connection from another protocol, such as HTTP or Redis, or returns the reason for
// rejecting it. Registered connections are closed by DisconnectRevoked, DisconnectClients and Close. The caller
// must call release exactly once after the client disconnects.
func (m *Manager) AdmitClient(c ClientConn) (account *fairshare.Account, release func(), rejected *lockstepv1.Problem) {
	peer := c.Peer()
	if peer.Principal == "" || peer.Node != "" {
		return nil, nil, newProblem(lockstepv1.Code_CODE_NOT_PERMITTED, "%q is not a client principal", peer.Principal)
	}
	account = m.usageTable.RefAccount(peer.Principal)
	if err := account.Allocate(fairshare.ResourceConnections, 1); err != nil {
		account.Unref()
		rejected = newProblem(lockstepv1.Code_CODE_RESOURCE_EXHAUSTED, "%v", err)
		rejected.RetryAfterNs = int64(time.Second)
		return nil, nil, rejected
	}
	release = func() {
		m.mu.Lock()
		delete(m.conns, c)
		m.mu.Unlock()
		account.AdjustUsage(fairshare.ResourceConnections, -1)
		account.Unref()
	}
	m.mu.Lock()
	m.conns[c] = struct{}{}
	m.seenCredentials.add(peer)
	closed := m.closed
	m.mu.Unlock()
	if err := m.revocationReason(peer); err != nil { // check after registering, to avoid racing with DisconnectRevoked
		rejected = newProblem(lockstepv1.Code_CODE_NOT_PERMITTED, "%v", err)
	} else if closed {
		rejected = newProblem(lockstepv1.Code_CODE_STOPPING, "%s is stopping: use another node", m.cfg.Node)
	}
	if rejected != nil {
		release()
		return nil, nil, rejected
	}
	return account, release, nil
}
