//go:build unix

package process

import (
	"lockstep/chaos/fault"
	"lockstep/chaos/process/agent"
)

// CutLink implements fault.NetworkControl.
func (cluster *Cluster) CutLink(from, to string) error {
	return cluster.withLink(from, to, cluster.relay.CutLink)
}

// RestoreLink implements fault.NetworkControl.
func (cluster *Cluster) RestoreLink(from, to string) error {
	return cluster.withLink(from, to, cluster.relay.RestoreLink)
}

// ResetConnections implements fault.NetworkControl. It only affects TCP, because the relay cannot reset QUIC
// connections.
func (cluster *Cluster) ResetConnections(a, b string) error {
	return cluster.withLink(a, b, cluster.relay.ResetConnections)
}

// SetLinkQuality implements fault.NetworkControl.
func (cluster *Cluster) SetLinkQuality(from, to string, quality fault.LinkQuality) error {
	return cluster.withLink(from, to, func(from, to string) {
		cluster.relay.SetLinkQuality(from, to, cluster.plan.Settings.EffectiveLinkQuality(quality))
	})
}

// Crash implements fault.ProcessControl.
func (cluster *Cluster) Crash(name string, _ fault.UnsyncedWrites) error {
	return cluster.withMachine(name, func(m *machine) { m.kill("") })
}

// StartNode implements fault.ProcessControl.
func (cluster *Cluster) StartNode(name string) error {
	return cluster.withNode(name, func(n *nodeMachine) error {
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
func (cluster *Cluster) Stop(name string) error {
	cluster.mu.Lock()
	defer cluster.mu.Unlock()
	if c, err := cluster.findClient(name); err == nil {
		c.stopRequested = c.childProcess != nil
		c.sendMessage(agent.ParentMessage{Stop: true})
		return nil
	}
	n, err := cluster.findNode(name)
	if err == nil {
		n.beginShutdown()
	}
	return err
}

// Pause implements fault.ProcessControl. It cannot suspend a machine.
func (cluster *Cluster) Pause(name string, mode fault.PauseMode) error {
	if mode == fault.PauseModeMachine {
		return fault.ErrUnsupported
	}
	return cluster.withMachine(name, (*machine).pause)
}

// Resume implements fault.ProcessControl.
func (cluster *Cluster) Resume(name string) error {
	return cluster.withMachine(name, func(m *machine) {
		if c, err := cluster.findClient(name); err == nil {
			c.flushCommands()
		}
		m.resume()
	})
}
