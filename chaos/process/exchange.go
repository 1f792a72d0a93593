//go:build unix

package process

import (
	"errors"
	"fmt"
	"os"
	"syscall"

	"lockstep/chaos/fault"
	"lockstep/linearizability/history"
)

// Suffixes for a swapped-out data directory and for the copy created by CopyDisk.
const (
	ownSuffix  = ".own"
	copySuffix = ".copy"
)

// data returns the node's data directory.
func (n *node) data() string { return n.world.layout.Data(n.name) }

// CopyDisk implements fault.IdentityControl.
func (w *Cluster) CopyDisk(name string) error {
	return w.onNode(name, func(n *node) error { return n.copyTo(n.data() + copySuffix) })
}

// copyTo takes a point-in-time copy of the node's data. The caller must hold world.mu.
func (n *node) copyTo(dir string) error {
	if n.child != nil && !n.paused {
		n.child.Signal(syscall.SIGSTOP)
		awaitStop(n.child, n.world.clock)
		defer n.child.Signal(syscall.SIGCONT)
	}
	return copyDir(n.data(), dir)
}

// copyDir replaces a directory with a copy of another one.
func copyDir(from, to string) error {
	return errors.Join(os.RemoveAll(to), os.CopyFS(to, os.DirFS(from)))
}

// SwapDisk replaces a node's data directory.
func (w *Cluster) SwapDisk(name string, with fault.DiskContents) error {
	return w.onNode(name, func(n *node) error {
		if _, err := os.Stat(n.data() + ownSuffix); err != nil {
			if err := os.Rename(n.data(), n.data()+ownSuffix); err != nil {
				return fmt.Errorf("process: %w", err)
			}
		}
		err := os.RemoveAll(n.data())
		holds := history.DiskEmpty
		switch with {
		case fault.DiskOriginal:
			holds = history.DiskOriginal
			err = errors.Join(err, os.Rename(n.data()+ownSuffix, n.data()))
		case fault.DiskOldCopy:
			holds = history.DiskStaleCopy
			err = errors.Join(err, copyDir(n.data()+copySuffix, n.data()))
		case fault.DiskEmpty:
		}
		w.own.Record(history.DiskSwap{Name: name, Contents: holds})
		return err
	})
}

// StartIntruder starts an intruder's process.
func (w *Cluster) StartIntruder(s fault.Intruder) error {
	return w.onNode(s.Name, func(n *node) error {
		if err := os.RemoveAll(n.data()); err != nil {
			return fmt.Errorf("process: %w", err)
		}
		n.id, n.members = s.Name, s.Members
		holds := history.DiskEmpty
		if s.ClonedNode != "" {
			original, err := w.node(s.ClonedNode)
			if err != nil {
				return err
			}
			n.id = s.ClonedNode
			n.members = original.members
			holds = history.DiskClone
			if err := original.copyTo(n.data()); err != nil {
				return fmt.Errorf("process: %w", err)
			}
		}
		w.own.Record(history.DiskSwap{Name: s.Name, Contents: holds})
		return n.start()
	})
}

// RemoveIntruder kills an intruder's process.
func (w *Cluster) RemoveIntruder(name string) error { return w.Crash(name, fault.UnsyncedKept) }
