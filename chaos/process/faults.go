//go:build unix

package process

import (
	"lockstep/chaos/fault"
	"lockstep/chaos/process/agent"
)

// CutLink implements fault.NetworkControl.
func (cl *Cluster) CutLink(from, to string) error { return cl.withLink(from, to, cl.relay.CutLink) }

// RestoreLink implements fault.NetworkControl.
func (cl *Cluster) RestoreLink(from, to string) error {
	return cl.withLink(from, to, cl.relay.RestoreLink)
}

// ResetConnections implements fault.NetworkControl. It only affects TCP, because the relay cannot reset QUIC
// connections.
func (cl *Cluster) ResetConnections(a, b string) error {
	return cl.withLink(a, b, cl.relay.ResetConnections)
}

// SetLinkQuality implements fault.NetworkControl.
func (cl *Cluster) SetLinkQuality(from, to string, quality fault.LinkQuality) error {
	return cl.withLink(from, to, func(from, to string) {
		cl.relay.SetLinkQuality(from, to, cl.plan.Settings.EffectiveLinkQuality(quality))
	})
}

// Crash implements fault.ProcessControl.
func (cl *Cluster) Crash(name string, _ fault.UnsyncedWrites) error {
	return cl.withMachine(name, func(m *machine) { m.kill("") })
}

// StartNode implements fault.ProcessControl.
func (cl *Cluster) StartNode(name string) error {
	return cl.withNode(name, func(n *nodeMachine) error {
		if n.stopRequested {
			n.kill("was stopping")
		}
		if n.childProcess != nil {
			return nil
		}
		return n.start()
	})
}

// Stop implements fault.ProcessControl.
func (cl *Cluster) Stop(name string) error {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	if c, err := cl.findClient(name); err == nil {
		c.stopRequested = c.childProcess != nil
		c.sendMessage(agent.ParentMessage{Stop: true})
		return nil
	}
	n, err := cl.findNode(name)
	if err == nil {
		n.beginShutdown()
	}
	return err
}

// Pause implements fault.ProcessControl. It cannot suspend a machine.
func (cl *Cluster) Pause(name string, mode fault.PauseMode) error {
	if mode == fault.PauseModeMachine {
		return fault.ErrUnsupported
	}
	return cl.withMachine(name, (*machine).pause)
}

// Resume implements fault.ProcessControl.
func (cl *Cluster) Resume(name string) error {
	return cl.withMachine(name, func(m *machine) {
		if c, err := cl.findClient(name); err == nil {
			c.flushCommands()
		}
		m.resume()
	})
}
