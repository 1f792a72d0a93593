package nemesis

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"lockstep/chaos/fault"
)

func (f *fake) Cut(from, to string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	w := link{from, to}
	err := f.do(f.cuts[w] || from == to, "cut %s %s", from, to)
	f.cuts[w] = true
	return err
}

func (f *fake) Join(from, to string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	w := link{from, to}
	err := f.do(!f.cuts[w], "join %s %s", from, to)
	f.cuts[w] = false
	return err
}

func (f *fake) SetLink(from, to string, q fault.LinkQuality) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.links[link{from, to}] = q
	return f.do(from == to, "link %s %s %+v", from, to, q)
}

func (f *fake) ResetConnections(a, b string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.resets++
	return f.do(a == b, "reset %s %s", a, b)
}

// process returns pointers to the state of a process.
func (f *fake) process(name string) (running, paused *bool) {
	if n := f.nodes[name]; n != nil {
		return &n.Running, &n.Paused
	}
	c := f.clients[name]
	return &c.Running, &c.Paused
}

func (f *fake) Crash(name string, unsynced fault.Unsynced) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	running, paused := f.process(name)
	err := f.do(unsynced == 0, "crash %s %v", name, unsynced)
	f.unheard[name] = *running && !f.hasJoined(name)
	*running, *paused = false, false
	return err
}

func (f *fake) Start(node string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	n := f.nodes[node]
	err := f.do(n.Running || f.rotten[node] || f.spares[node], "start %s", node)
	f.started[node] = f.Now()
	n.Running = true
	return err
}

func (f *fake) Stop(name string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	running, _ := f.process(name)
	err := f.do(false, "stop %s", name)
	*running = false
	return err
}

func (f *fake) Pause(name string, how fault.Pausing) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	running, paused := f.process(name)
	err := f.do(!*running || *paused || how == 0, "pause %s %v", name, how)
	*paused = true
	return err
}

func (f *fake) Resume(name string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	running, paused := f.process(name)
	err := f.do(!*running || !*paused, "resume %s", name)
	*paused = false
	f.halt(name)
	return err
}

// halt stops a running node whose disk is failing.
func (f *fake) halt(name string) {
	if n := f.nodes[name]; n != nil && !n.Paused && f.disks[name].FailSyncs {
		n.Running = false
	}
}

func (f *fake) SetDisk(node string, q fault.DiskQuality) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.disks[node] = q
	f.halt(node)
	return f.do(false, "disk %s %+v", node, q)
}

func (f *fake) Rot(node string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.rotten[node] = true
	lost := 0
	for name := range f.rotten {
		if f.nodes[name].Voter {
			lost++
		}
	}
	return f.do(lost > (f.voters()-1)/2, "rot %s", node)
}

func (f *fake) CopyDisk(node string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.copied[node] = true
	return f.do(f.exchanged[node] != 0 || f.rotten[node], "copy %s", node)
}

func (f *fake) Exchange(node string, with fault.Contents) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.exchanged, node)
	if with != fault.ContentsOwn {
		f.exchanged[node] = with
	}
	senseless := with == fault.ContentsOld && (!f.copied[node] || f.unheard[node]) // the copy must be stale
	return f.do(f.nodes[node].Running || f.rotten[node] || senseless, "exchange %s %v", node, with)
}

func (f *fake) Replace(ctx context.Context, node string) error {
	f.dawdle(ctx)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.changes++
	err := f.do(f.exchanged[node] != fault.ContentsNone, "replace %s", node)
	delete(f.exchanged, node)
	return err
}

func (f *fake) Restore(r fault.Restoration) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	wrong := !slices.Contains(r.From, r.Node) || !slices.Contains(r.Members, r.Node)
	for _, name := range r.From {
		wrong = wrong || f.exchanged[name] != 0 || f.rotten[name] || f.spares[name]
	}
	f.changes++
	clear(f.exchanged)
	if r.Forgotten != "" {
		f.exchanged[r.Forgotten] = fault.ContentsOld
	}
	for _, n := range f.nodes {
		n.Running, n.Paused = false, false
	}
	return f.do(wrong, "restore %+v", r)
}

func (f *fake) Intrude(s fault.Intruder) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	_, there := f.guests[s.Name]
	f.guests[s.Name] = s
	return f.do(there || !s.Lies && (s.CopyOf == "" || s.Restored) == (len(s.Members) == 0), "intrude %+v", s)
}

func (f *fake) Expel(name string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	_, there := f.guests[name]
	delete(f.guests, name)
	return f.do(!there, "expel %s", name)
}

func (f *fake) Annex(_ context.Context, intruder, node string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if _, there := f.guests[intruder]; !there {
		return errors.New("the intruder has been expelled meanwhile")
	}
	return f.do(f.nodes[node] == nil, "annex %s %s", intruder, node)
}

func (f *fake) voters() int {
	n := 0
	for _, s := range f.nodes {
		if s.Voter {
			n++
		}
	}
	return n
}

func (f *fake) SetRate(name string, rate fault.Rate) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.rates[name] = rate
	return f.do(false, "rate %s %v", name, rate)
}

func (f *fake) Preempt(name string, p fault.Preemption) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.threads[name] = p
	return f.do(false, "threads %s %+v", name, p)
}

func (f *fake) JumpWall(name string, d time.Duration) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.walls[name] += d
	return f.do(false, "jump %s %v", name, d)
}

// dawdle waits for the duration of a membership change.
func (f *fake) dawdle(ctx context.Context) { _ = f.Wait(ctx, f.Now()+f.slow) }

func (f *fake) AddNonvoter(ctx context.Context, node string) error {
	f.dawdle(ctx)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.changes++
	n := f.nodes[node]
	n.Running, n.Member = n.Running || f.spares[node], true
	f.spares[node] = false
	return f.do(f.rotten[node], "add %s", node)
}

func (f *fake) Promote(ctx context.Context, node string) error {
	f.dawdle(ctx)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.changes++
	n := f.nodes[node]
	if !n.Member {
		return errFake
	}
	n.Voter = true
	return f.do(false, "promote %s", node)
}

func (f *fake) AddVoter(ctx context.Context, node string) error {
	if err := f.AddNonvoter(ctx, node); err != nil {
		return err
	}
	return f.Promote(ctx, node)
}

func (f *fake) ReplaceBy(ctx context.Context, old, node string) error {
	if err := f.AddVoter(ctx, node); err != nil {
		return err
	}
	return f.Remove(ctx, old)
}

func (f *fake) HandOver(ctx context.Context, to string) error { return f.Transfer(ctx, to) }

func (f *fake) SetAddress(_ context.Context, node string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.changes++
	return f.do(false, "move %s", node)
}

func (f *fake) Demote(ctx context.Context, node string) error {
	f.dawdle(ctx)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.changes++
	f.nodes[node].Voter = false
	return f.do(f.voters() == 0, "demote %s", node)
}

func (f *fake) Remove(ctx context.Context, node string) error {
	f.dawdle(ctx)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.changes++
	n := f.nodes[node]
	n.Member, n.Voter = false, false
	return f.do(f.voters() == 0, "remove %s", node)
}

func (f *fake) Govern(_ context.Context, list fault.AccessList) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.governed = len(list.Rules)+len(list.Quotas) > 0
	return f.do(false, "govern %+v", list)
}

func (f *fake) Transfer(_ context.Context, to string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.changes++
	if !f.nodes[to].Voter {
		return errFake
	}
	f.leader = to
	return f.do(false, "transfer %s", to)
}

func (f *fake) Backup(context.Context) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.changes++
	return f.do(false, "backup")
}

func (f *fake) Snapshot(_ context.Context, node string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.changes++
	if !f.nodes[node].Running {
		return errFake
	}
	return f.do(false, "snapshot %s", node)
}

func (f *fake) StartClient(name string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	c := f.clients[name]
	err := f.do(c.Running, "start %s", name)
	c.Running = true
	return err
}

func (f *fake) Tell(client string, o fault.Order) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.told = append(f.told, fmt.Sprint(client, " ", o.Kind))
	return f.do(!f.clients[client].Running, "tell %s %+v", client, o)
}

func (f *fake) RunMover(_ context.Context, m fault.Mover) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.do(false, "mover %+v", m)
}

func (*fake) MayRestore(fault.Restoration) bool { return true }
