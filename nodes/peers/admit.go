package peers

import (
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/fairshare"
	"lockstep/transport"
)

// Client is the other end of a connection of any protocol. transport.Conn implements it.
type Client interface {
	Peer() transport.Peer
	// Close ends the connection. It must not block.
	Close(why string) error
}

// Admit counts a client of another protocol as a connection, or returns why it is rejected. The Manager closes the client when
// it closes the connections of clients: in DropRevoked, DropClients and Close. leave must be called once, after the client has ended.
func (m *Manager) Admit(c Client) (account *fairshare.Account, leave func(), rejected *lockstepv1.Problem) {
	peer := c.Peer()
	if peer.Principal == "" || peer.Node != "" {
		return nil, nil, problem(lockstepv1.Code_CODE_NOT_PERMITTED, "%q is not the principal of a client", peer.Principal)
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
	if why := m.revoked(peer); why != "" { // only now: DropRevoked may have run just before
		rejected = problem(lockstepv1.Code_CODE_NOT_PERMITTED, "%s", why)
	} else if closed {
		rejected = problem(lockstepv1.Code_CODE_STOPPING, "%s is stopping: use another node", m.cfg.Node)
	}
	if rejected != nil {
		leave()
		return nil, nil, rejected
	}
	return account, leave, nil
}
