//go:build unix

package process

import (
	"lockstep/chaos/fault"
	"lockstep/chaos/process/agent"
)

// CutLink implements fault.NetworkControl.
func (w *Cluster) CutLink(from, to string) error { return w.onLink(from, to, w.relay.Cut) }

// RestoreLink implements fault.NetworkControl.
func (w *Cluster) RestoreLink(from, to string) error { return w.onLink(from, to, w.relay.Join) }

// ResetConnections implements fault.NetworkControl. It only affects TCP, because the relay cannot reset QUIC
// connections.
func (w *Cluster) ResetConnections(a, b string) error { return w.onLink(a, b, w.relay.Reset) }

// SetLinkQuality implements fault.NetworkControl.
func (w *Cluster) SetLinkQuality(from, to string, worse fault.LinkQuality) error {
	return w.onLink(from, to, func(from, to string) { w.relay.SetQuality(from, to, w.plan.Settings.EffectiveLinkQuality(worse)) })
}

// Crash implements fault.ProcessControl.
func (w *Cluster) Crash(name string, _ fault.UnsyncedWrites) error {
	return w.onMachine(name, func(m *machine) { m.kill("") })
}

// StartNode implements fault.ProcessControl.
func (w *Cluster) StartNode(name string) error {
	return w.onNode(name, func(n *node) error {
		if n.stopping {
			n.kill("was stopping")
		}
		if n.child != nil {
			return nil
		}
		return n.start()
	})
}

// Stop implements fault.ProcessControl.
func (w *Cluster) Stop(name string) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if c, err := w.client(name); err == nil {
		c.stopping = c.child != nil
		c.send(agent.Message{Stop: true})
		return nil
	}
	n, err := w.node(name)
	if err == nil {
		n.stop()
	}
	return err
}

// Pause implements fault.ProcessControl. It cannot suspend a machine.
func (w *Cluster) Pause(name string, how fault.PauseMode) error {
	if how == fault.PauseMachine {
		return fault.ErrUnsupported
	}
	return w.onMachine(name, (*machine).pause)
}

// Resume implements fault.ProcessControl.
func (w *Cluster) Resume(name string) error {
	return w.onMachine(name, func(m *machine) {
		if c, err := w.client(name); err == nil {
			c.deliver()
		}
		m.resume()
	})
}
