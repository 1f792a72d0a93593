package nemesis

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"lockstep/chaos/fault"
)

func (f *fakeTarget) CutLink(from, to string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	w := directedLink{from, to}
	err := f.recordCall(f.cutLinks[w] || from == to, "cut %s %s", from, to)
	f.cutLinks[w] = true
	return err
}

func (f *fakeTarget) RestoreLink(from, to string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	w := directedLink{from, to}
	err := f.recordCall(!f.cutLinks[w], "join %s %s", from, to)
	f.cutLinks[w] = false
	return err
}

func (f *fakeTarget) SetLinkQuality(from, to string, q fault.LinkQuality) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.linkQuality[directedLink{from, to}] = q
	return f.recordCall(from == to, "link %s %s %+v", from, to, q)
}

func (f *fakeTarget) ResetConnections(a, b string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.resetCount++
	return f.recordCall(a == b, "reset %s %s", a, b)
}

// processFlags returns pointers to the state of a process.
func (f *fakeTarget) processFlags(name string) (running, paused *bool) {
	if n := f.nodes[name]; n != nil {
		return &n.Running, &n.Paused
	}
	c := f.clients[name]
	return &c.Running, &c.Paused
}

func (f *fakeTarget) Crash(name string, unsynced fault.UnsyncedWrites) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	running, paused := f.processFlags(name)
	err := f.recordCall(unsynced == 0, "crash %s %v", name, unsynced)
	f.stoppedBeforeJoin[name] = *running && !f.hasJoined(name)
	*running, *paused = false, false
	return err
}

func (f *fakeTarget) StartNode(node string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	n := f.nodes[node]
	if f.corrupted[node] {
		f.startsAfterCorruption[node]++
	}
	err := f.recordCall(n.Running || f.startsAfterCorruption[node] > 1 || f.spares[node], "start %s", node)
	f.restartTimes[node] = f.Now()
	n.Running = true
	return err
}

func (f *fakeTarget) Stop(name string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	running, _ := f.processFlags(name)
	err := f.recordCall(false, "stop %s", name)
	*running = false
	return err
}

func (f *fakeTarget) Pause(name string, mode fault.PauseMode) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	running, paused := f.processFlags(name)
	err := f.recordCall(!*running || *paused || mode == 0, "pause %s %v", name, mode)
	*paused = true
	return err
}

func (f *fakeTarget) Resume(name string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	running, paused := f.processFlags(name)
	err := f.recordCall(!*running || !*paused, "resume %s", name)
	*paused = false
	f.haltIfDiskFails(name)
	return err
}

func (f *fakeTarget) haltIfDiskFails(name string) {
	if n := f.nodes[name]; n != nil && !n.Paused && f.diskQuality[name].FailSyncs {
		n.Running = false
	}
}

func (f *fakeTarget) SetDiskQuality(node string, q fault.DiskQuality) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.diskQuality[node] = q
	f.haltIfDiskFails(node)
	return f.recordCall(false, "disk %s %+v", node, q)
}

func (f *fakeTarget) CorruptDisk(node string, _ fault.DiskCorruption) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.corrupted[node] = true
	lost := 0
	for name := range f.corrupted {
		if f.nodes[name].IsVoter {
			lost++
		}
	}
	return f.recordCall(lost > (f.voterCount()-1)/2, "rot %s", node)
}

func (f *fakeTarget) CopyDisk(node string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.copiedDisks[node] = true
	return f.recordCall(f.swappedDisks[node] != 0 || f.corrupted[node], "copy %s", node)
}

func (f *fakeTarget) SwapDisk(node string, contents fault.DiskContents) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.swappedDisks, node)
	if contents != fault.DiskOriginal {
		f.swappedDisks[node] = contents
	}
	invalid := contents == fault.DiskOldCopy && (!f.copiedDisks[node] || f.stoppedBeforeJoin[node]) // the copy must be stale
	return f.recordCall(f.nodes[node].Running || f.corrupted[node] || invalid, "exchange %s %v", node, contents)
}

func (f *fakeTarget) AcceptNewDisk(ctx context.Context, node string) error {
	f.waitMembershipDelay(ctx)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.adminCallCount++
	err := f.recordCall(f.swappedDisks[node] != fault.DiskEmpty, "replace %s", node)
	delete(f.swappedDisks, node)
	return err
}

func (f *fakeTarget) Restore(r fault.RestoreSpec) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	invalid := !slices.Contains(r.SourceNodes, r.Node) || !slices.Contains(r.Members, r.Node)
	for _, name := range r.SourceNodes {
		invalid = invalid || f.swappedDisks[name] != 0 || f.corrupted[name] || f.spares[name]
	}
	f.adminCallCount++
	clear(f.swappedDisks)
	if r.UnerasedNode != "" {
		f.swappedDisks[r.UnerasedNode] = fault.DiskOldCopy
	}
	for _, n := range f.nodes {
		n.Running, n.Paused = false, false
	}
	return f.recordCall(invalid, "restore %+v", r)
}

func (f *fakeTarget) StartIntruder(s fault.Intruder) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	_, exists := f.intruders[s.Name]
	f.intruders[s.Name] = s
	return f.recordCall(exists || !s.ForgesMessages && (s.ClonedNode == "" || s.FromRestore) == (len(s.Members) == 0), "intrude %+v", s)
}

func (f *fakeTarget) RemoveIntruder(name string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	_, exists := f.intruders[name]
	delete(f.intruders, name)
	return f.recordCall(!exists, "expel %s", name)
}

func (f *fakeTarget) AddToRivalCluster(_ context.Context, intruder, node string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if _, exists := f.intruders[intruder]; !exists {
		return errors.New("the intruder has been expelled meanwhile")
	}
	return f.recordCall(f.nodes[node] == nil, "annex %s %s", intruder, node)
}

func (f *fakeTarget) voterCount() int {
	n := 0
	for _, s := range f.nodes {
		if s.IsVoter {
			n++
		}
	}
	return n
}

func (f *fakeTarget) SetClockRate(name string, rate fault.ClockRate) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.clockRates[name] = rate
	return f.recordCall(false, "rate %s %v", name, rate)
}

func (f *fakeTarget) SetPreemption(name string, p fault.Preemption) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.preemptions[name] = p
	return f.recordCall(false, "threads %s %+v", name, p)
}

func (f *fakeTarget) JumpWallClock(name string, d time.Duration) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.wallOffsets[name] += d
	return f.recordCall(false, "jump %s %v", name, d)
}

func (f *fakeTarget) waitMembershipDelay(ctx context.Context) {
	_ = f.WaitUntil(ctx, f.Now()+f.membershipDelay)
}

func (f *fakeTarget) AddNonvoter(ctx context.Context, node string) error {
	f.waitMembershipDelay(ctx)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.adminCallCount++
	n := f.nodes[node]
	n.Running, n.IsMember = n.Running || f.spares[node], true
	f.spares[node] = false
	return f.recordCall(f.corrupted[node], "add %s", node)
}

func (f *fakeTarget) Promote(ctx context.Context, node string) error {
	f.waitMembershipDelay(ctx)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.adminCallCount++
	n := f.nodes[node]
	if !n.IsMember {
		return errFake
	}
	n.IsVoter = true
	return f.recordCall(false, "promote %s", node)
}

func (f *fakeTarget) AddVoter(ctx context.Context, node string) error {
	if err := f.AddNonvoter(ctx, node); err != nil {
		return err
	}
	return f.Promote(ctx, node)
}

func (f *fakeTarget) ReplaceMember(ctx context.Context, old, node string) error {
	if err := f.AddVoter(ctx, node); err != nil {
		return err
	}
	return f.RemoveMember(ctx, old)
}

func (f *fakeTarget) TransferViaAdminAPI(ctx context.Context, to string) error {
	return f.TransferLeadership(ctx, to)
}

func (f *fakeTarget) SetAddress(_ context.Context, node string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.adminCallCount++
	return f.recordCall(false, "move %s", node)
}

func (f *fakeTarget) Demote(ctx context.Context, node string) error {
	f.waitMembershipDelay(ctx)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.adminCallCount++
	f.nodes[node].IsVoter = false
	return f.recordCall(f.voterCount() == 0, "demote %s", node)
}

func (f *fakeTarget) RemoveMember(ctx context.Context, node string) error {
	f.waitMembershipDelay(ctx)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.adminCallCount++
	n := f.nodes[node]
	n.IsMember, n.IsVoter = false, false
	return f.recordCall(f.voterCount() == 0, "remove %s", node)
}

func (f *fakeTarget) SetACL(_ context.Context, list fault.AccessList) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.hasACL = len(list.Rules)+len(list.Quotas) > 0
	return f.recordCall(false, "govern %+v", list)
}

func (f *fakeTarget) RevokeCertificate(_ context.Context, serial string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.recordCall(false, "revoke certificate %s", serial)
}

func (f *fakeTarget) ReplaceCertificate(client string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.recordCall(f.clients[client].Running, "replace certificate of %s", client)
}

func (f *fakeTarget) TransferLeadership(_ context.Context, to string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.adminCallCount++
	if !f.nodes[to].IsVoter {
		return errFake
	}
	f.leader = to
	return f.recordCall(false, "transfer %s", to)
}

func (f *fakeTarget) Backup(context.Context) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.adminCallCount++
	return f.recordCall(false, "backup")
}

func (f *fakeTarget) Snapshot(_ context.Context, node string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.adminCallCount++
	if !f.nodes[node].Running {
		return errFake
	}
	return f.recordCall(false, "snapshot %s", node)
}

func (f *fakeTarget) StartClient(name string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	c := f.clients[name]
	err := f.recordCall(c.Running, "start %s", name)
	c.Running = true
	return err
}

func (f *fakeTarget) SendCommand(client string, cmd fault.ClientCommand) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.sentCommands = append(f.sentCommands, fmt.Sprint(client, " ", cmd.Kind))
	return f.recordCall(!f.clients[client].Running, "tell %s %+v", client, cmd)
}

func (f *fakeTarget) RunRangeMove(_ context.Context, m fault.RangeMove) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.recordCall(false, "mover %+v", m)
}

func (*fakeTarget) IsSafeToRestore(fault.RestoreSpec) bool { return true }
