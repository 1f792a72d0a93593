package peers

import (
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/fairshare"
	"lockstep/transport"
)

// Client is a client connection using any protocol. transport.Conn implements it.
type Client interface {
	Peer() transport.Peer
	// Close closes the connection. It must not block.
	Close(why string) error
}

// Admit registers a connection from another protocol, such as HTTP or Redis, or returns the reason for
// rejecting it. Registered connections are closed by DropRevoked, DropClients and Close. The caller
// must call leave exactly once after the client disconnects.
func (m *Manager) Admit(c Client) (account *fairshare.Account, leave func(), rejected *lockstepv1.Problem) {
	peer := c.Peer()
	if peer.Principal == "" || peer.Node != "" {
		return nil, nil, problem(lockstepv1.Code_CODE_NOT_PERMITTED, "%q is not a client principal", peer.Principal)
	}
	account = m.shares.Enter(peer.Principal)
	if err := account.Take(fairshare.Connections, 1); err != nil {
		account.Leave()
		rejected = problem(lockstepv1.Code_CODE_RESOURCE_EXHAUSTED, "%v", err)
		rejected.RetryAfterNs = int64(time.Second)
		return nil, nil, rejected
	}
	leave = func() {
		m.mu.Lock()
		delete(m.conns, c)
		m.mu.Unlock()
		account.Add(fairshare.Connections, -1)
		account.Leave()
	}
	m.mu.Lock()
	m.conns[c] = struct{}{}
	m.seen.add(peer)
	closed := m.closed
	m.mu.Unlock()
	if err := m.revoked(peer); err != nil { // check after registering, to avoid racing with DropRevoked
		rejected = problem(lockstepv1.Code_CODE_NOT_PERMITTED, "%v", err)
	} else if closed {
		rejected = problem(lockstepv1.Code_CODE_STOPPING, "%s is stopping: use another node", m.cfg.Node)
	}
	if rejected != nil {
		leave()
		return nil, nil, rejected
	}
	return account, leave, nil
}
