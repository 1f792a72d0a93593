//go:build unix

package process

import (
	"lockstep/chaos/fault"
	"lockstep/chaos/plan"
	"lockstep/chaos/process/agent"
	"lockstep/chaos/process/relay"
)

// quality combines the settings and a link's faults.
func quality(s plan.Settings, worse fault.LinkQuality) relay.Quality {
	q := s.Link(worse)
	return relay.Quality{
		Latency: q.Latency, Jitter: q.Jitter, Loss: q.Loss, Duplicate: q.Duplicate, Reorder: q.Reorder, Bandwidth: q.Bandwidth,
	}
}

// Cut implements fault.Network.
func (w *Cluster) Cut(from, to string) error {
	err := w.know(from, to)
	if err == nil {
		w.relay.Cut(from, to)
	}
	return err
}

// Join implements fault.Network.
func (w *Cluster) Join(from, to string) error {
	err := w.know(from, to)
	if err == nil {
		w.relay.Join(from, to)
	}
	return err
}

// SetLink implements fault.Network.
func (w *Cluster) SetLink(from, to string, worse fault.LinkQuality) error {
	err := w.know(from, to)
	if err == nil {
		w.relay.SetQuality(from, to, quality(w.plan.Settings, worse))
	}
	return err
}

// Crash implements fault.Processes.
func (w *Cluster) Crash(name string, _ fault.Unsynced) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	m, err := w.machine(name)
	if err == nil {
		m.kill("")
	}
	return err
}

// Start implements fault.Processes.
func (w *Cluster) Start(name string) error {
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

// Stop implements fault.Processes.
func (w *Cluster) Stop(name string) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if c, err := w.client(name); err == nil {
		c.stopping = c.child != nil
		c.send(agent.Told{Stop: true})
		return nil
	}
	n, err := w.node(name)
	if err == nil {
		n.stop()
	}
	return err
}

// Pause implements fault.Processes. It cannot suspend a machine.
func (w *Cluster) Pause(name string, how fault.Pausing) error {
	if how == fault.PauseMachine {
		return fault.ErrUnsupported
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	m, err := w.machine(name)
	if err == nil {
		m.pause()
	}
	return err
}

// Resume implements fault.Processes.
func (w *Cluster) Resume(name string) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	m, err := w.machine(name)
	if err != nil {
		return err
	}
	if c, err := w.client(name); err == nil {
		c.deliver()
	}
	m.resume()
	return nil
}
