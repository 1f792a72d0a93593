package world

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"lockstep/chaos/fault"
	"lockstep/chaos/random"
	"lockstep/chaos/trafficlog"
	"lockstep/chaos/workload"
	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/internal/clientapi"
	"lockstep/internal/clientext"
	"lockstep/linearizability/history"
	"lockstep/sim/monitors"
	"lockstep/sim/sandbox"
	"lockstep/transport/simnet"
)

// operatorMachine is the admin client machine. It sends the same requests as `lockstep members` and `lockstep
// acl`, and is exempt from faults.
type operatorMachine struct {
	machine
	// connSemaphore allows one operator connection at a time.
	connSemaphore chan struct{}
}

func (w *World) newOperator() (*operatorMachine, error) {
	o := &operatorMachine{machine: w.newMachine(workload.OperatorPrincipal), connSemaphore: make(chan struct{}, 1)}
	return o, w.attachToNetwork(o.name, simnet.ClientIdentity(workload.OperatorPrincipal), o.clocks)
}

// connectAsOperator waits for the previous operator connection to close and opens a new one. The
// returned function closes it. If observed is true, requests are recorded in the history.
func (w *World) connectAsOperator(ctx context.Context, observed bool) (*client.Client, func(), error) {
	select {
	case w.operator.connSemaphore <- struct{}{}:
	case <-ctx.Done():
		return nil, nil, context.Cause(ctx)
	}
	w.mu.Lock()
	w.operator.incarnation++
	incarnation, host := w.operator.incarnation, w.net.hostsByName[w.operator.name]
	network := host.openProcessNetwork()
	w.mu.Unlock()
	disconnect := func() {
		w.mu.Lock()
		host.closeProcessNetwork()
		w.mu.Unlock()
		<-w.operator.connSemaphore
	}
	cfg := w.clientConfig(workload.OperatorPrincipal)
	cfg.Agent = workload.OperatorPrincipal
	deps := clientapi.Deps{
		Network: network, Clocks: w.operator.clocks.Clocks(sandbox.New()), Logger: w.deps.Logger,
		Rand: random.New(w.plan.Seed, random.StreamClients, rngOperator<<16+incarnation),
	}
	if observed {
		deps.Observer = trafficlog.New(w.operator.name, incarnation, w.deps.Recorder, w.Now)
	}
	c, err := clientext.New(ctx, cfg, deps)
	if err != nil {
		disconnect()
		return nil, nil, err
	}
	return c, func() {
		c.Close()
		disconnect()
	}, nil
}

const rngOperator = 1 << 16

// errNotYetVoter means that a member is not a voter yet because it has not caught up.
var errNotYetVoter = errors.New("world: member is not a voter yet")

type memberRequestFunc func(*admin.Client) ([]admin.MemberInfo, error)

// requestMemberChange connects as the operator and requests a membership change, which the cluster may reject.
func (w *World) requestMemberChange(ctx context.Context, change monitors.MemberChange, request memberRequestFunc) ([]admin.MemberInfo,
	error,
) {
	c, disconnect, err := w.connectAsOperator(ctx, false)
	if err != nil {
		return nil, err
	}
	defer disconnect()
	onSuccess := w.deps.Monitors.RecordMemberChangeRequest(change)
	members, err := request(admin.New(c))
	for _, m := range members {
		if err == nil && m.Leader {
			onSuccess(m.Node)
		}
	}
	return members, err
}

func checkIsVoter(members []admin.MemberInfo, name string) error {
	if slices.ContainsFunc(members, func(m admin.MemberInfo) bool { return m.Node == name && m.Voter && !m.Joining }) {
		return nil
	}
	return fmt.Errorf("%w: %s", errNotYetVoter, name)
}

// Backup implements fault.IdentityControl.
func (w *World) Backup(ctx context.Context) error {
	c, disconnect, err := w.connectAsOperator(ctx, false /* observed */)
	if err != nil {
		return err
	}
	defer disconnect()
	committed := w.lastEntryIndex()
	var file bytes.Buffer
	if err := admin.New(c).Backup(ctx, &file); err != nil {
		return err
	}
	w.deps.Monitors.CheckBackup(file.Bytes(), committed)
	return nil
}

// SetACL implements fault.ACLControl. Like `lockstep acl`, it changes every cluster of a federation.
func (w *World) SetACL(ctx context.Context, list fault.AccessList) (err error) {
	if len(w.clusters) > 1 {
		list.RevokedPrincipal = "" // revocation times would differ between clusters, which prevents moves and activations
	}
	if len(list.Rules) == 0 && w.plan.Settings.HasAdminSettings {
		list.Rules = []fault.AccessRule{allowAllRule} // a backup with rules cannot be activated while the others have none
	}
	w.setACLChangePending(true)
	for _, cluster := range w.clusters {
		err = errors.Join(err, cluster.runAsOperator(ctx, func(c *client.Client) error { return workload.SetACL(ctx, c, list) }))
	}
	w.setACLChangePending(err != nil)
	return err
}

const impairmentRevoked = "revoked certificate"

// RevokeCertificate implements fault.ACLControl. Like SetACL, it changes every cluster of a federation.
func (w *World) RevokeCertificate(ctx context.Context, serial string) (err error) {
	w.mu.Lock()
	if !slices.Contains(w.pendingRevocations, serial) {
		w.pendingRevocations = append(w.pendingRevocations, serial)
	}
	for _, c := range w.clients {
		if c.certSerial == serial {
			w.deps.Recorder.Record(history.Impairment{Name: c.name, Type: impairmentRevoked})
		}
	}
	w.mu.Unlock()
	for _, cluster := range w.clusters {
		err = errors.Join(err, cluster.runAsOperator(ctx, func(c *client.Client) error {
			return admin.New(c.Home()).RevokeCredentials(ctx, []admin.RevokedCertificate{{Serial: serial}}, true /* allowLockout */)
		}))
	}
	if err == nil {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.pendingRevocations = slices.DeleteFunc(w.pendingRevocations, func(pending string) bool { return pending == serial })
	}
	return err
}

func (w *World) setACLChangePending(isPending bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.isACLChangePending = isPending
}

// runAsOperator calls work with a client of this cluster. Each call appears in the history as a separate process.
func (w *World) runAsOperator(ctx context.Context, work func(*client.Client) error) error {
	name, record := w.operator.name, w.deps.Recorder.Record
	record(history.Process{Name: name, Transition: history.ProcessStarted, Principal: name})
	defer func() { record(history.Process{Name: name, Transition: history.ProcessStopped}) }()
	c, disconnect, err := w.connectAsOperator(ctx, true)
	if err != nil {
		return err
	}
	err = work(c)
	op := w.lastOpID.Add(1)
	record(history.Call{Op: op, Client: name, Worker: name + "/w1", Operation: history.OpCloseClient})
	disconnect()
	record(history.Return{Op: op, Outcome: history.OutcomeOK})
	return err
}
