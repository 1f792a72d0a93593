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
	originalDiskDirSuffix = ".own"
	diskCopyDirSuffix     = ".copy"
)

func (n *nodeMachine) dataDir() string { return n.cluster.fileLayout.NodeDataDir(n.name) }

// CopyDisk implements fault.IdentityControl.
func (cluster *Cluster) CopyDisk(name string) error {
	return cluster.withNode(name, func(n *nodeMachine) error { return n.copyDataTo(n.dataDir() + diskCopyDirSuffix) })
}

// copyDataTo takes a point-in-time copy of the node's data. The caller must hold cluster.mu.
func (n *nodeMachine) copyDataTo(dir string) error {
	if n.childProcess != nil && !n.paused {
		n.childProcess.Signal(syscall.SIGSTOP)
		waitForSigstop(n.childProcess, n.cluster.clock)
		defer n.childProcess.Signal(syscall.SIGCONT)
	}
	return copyDir(n.dataDir(), dir)
}

// copyDir replaces a directory with a copy of another one.
func copyDir(from, to string) error {
	return errors.Join(os.RemoveAll(to), os.CopyFS(to, os.DirFS(from)))
}

// SwapDisk replaces a node's data directory.
func (cluster *Cluster) SwapDisk(name string, contents fault.DiskContents) error {
	return cluster.withNode(name, func(n *nodeMachine) error {
		if _, err := os.Stat(n.dataDir() + originalDiskDirSuffix); err != nil {
			if err := os.Rename(n.dataDir(), n.dataDir()+originalDiskDirSuffix); err != nil {
				return fmt.Errorf("process: %w", err)
			}
		}
		err := os.RemoveAll(n.dataDir())
		recorded := history.DiskEmpty
		switch contents {
		case fault.DiskOriginal:
			recorded = history.DiskOriginal
			err = errors.Join(err, os.Rename(n.dataDir()+originalDiskDirSuffix, n.dataDir()))
		case fault.DiskOldCopy:
			recorded = history.DiskStaleCopy
			err = errors.Join(err, copyDir(n.dataDir()+diskCopyDirSuffix, n.dataDir()))
		case fault.DiskInitCopy, fault.DiskTornInitCopy:
			err = errors.Join(err, fault.ErrUnsupported)
		case fault.DiskEmpty:
		}
		cluster.parentEvents.Record(history.DiskSwap{Name: name, Contents: recorded})
		return err
	})
}

// StartIntruder starts an intruder's process.
func (cluster *Cluster) StartIntruder(intruder fault.Intruder) error {
	return cluster.withNode(intruder.Name, func(n *nodeMachine) error {
		if err := os.RemoveAll(n.dataDir()); err != nil {
			return fmt.Errorf("process: %w", err)
		}
		n.nodeID, n.initialMembers = intruder.Name, intruder.Members
		recorded := history.DiskEmpty
		if intruder.ClonedNode != "" {
			original, err := cluster.findNode(intruder.ClonedNode)
			if err != nil {
				return err
			}
			n.nodeID = intruder.ClonedNode
			n.initialMembers = original.initialMembers
			recorded = history.DiskClone
			if err := original.copyDataTo(n.dataDir()); err != nil {
				return fmt.Errorf("process: %w", err)
			}
		}
		cluster.parentEvents.Record(history.DiskSwap{Name: intruder.Name, Contents: recorded})
		return n.start()
	})
}

// RemoveIntruder kills an intruder's process.
func (cluster *Cluster) RemoveIntruder(name string) error {
	return cluster.Crash(name, fault.UnsyncedWritesKept)
}
