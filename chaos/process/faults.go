//go:build unix

package process

import (
	"lockstep/chaos/fault"
	"lockstep/chaos/process/agent"
)

// CutLink implements fault.NetworkControl.
func (w *Cluster) CutLink(from, to string) error { return w.withLink(from, to, w.relay.CutLink) }

// RestoreLink implements fault.NetworkControl.
func (w *Cluster) RestoreLink(from, to string) error {
	return w.withLink(from, to, w.relay.RestoreLink)
}

// ResetConnections implements fault.NetworkControl. It only affects TCP, because the relay cannot reset QUIC
// connections.
func (w *Cluster) ResetConnections(a, b string) error {
	return w.withLink(a, b, w.relay.ResetConnections)
}

// SetLinkQuality implements fault.NetworkControl.
func (w *Cluster) SetLinkQuality(from, to string, quality fault.LinkQuality) error {
	return w.withLink(from, to, func(from, to string) { w.relay.SetLinkQuality(from, to, w.plan.Settings.EffectiveLinkQuality(quality)) })
}

// Crash implements fault.ProcessControl.
func (w *Cluster) Crash(name string, _ fault.UnsyncedWrites) error {
	return w.withMachine(name, func(m *machine) { m.kill("") })
}

// StartNode implements fault.ProcessControl.
func (w *Cluster) StartNode(name string) error {
	return w.withNode(name, func(n *nodeMachine) error {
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
func (w *Cluster) Stop(name string) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if c, err := w.findClient(name); err == nil {
		c.stopRequested = c.childProcess != nil
		c.sendMessage(agent.ParentMessage{Stop: true})
		return nil
	}
	n, err := w.findNode(name)
	if err == nil {
		n.beginShutdown()
	}
	return err
}

// Pause implements fault.ProcessControl. It cannot suspend a machine.
func (w *Cluster) Pause(name string, mode fault.PauseMode) error {
	if mode == fault.PauseMachine {
		return fault.ErrUnsupported
	}
	return w.withMachine(name, (*machine).pause)
}

// Resume implements fault.ProcessControl.
func (w *Cluster) Resume(name string) error {
	return w.withMachine(name, func(m *machine) {
		if c, err := w.findClient(name); err == nil {
			c.flushCommands()
		}
		m.resume()
	})
}
