package serve

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/nodes/audit"
	"lockstep/nodes/backup"
	"lockstep/nodes/peers"
	"lockstep/transport"
)

const (
	// backupTimeout limits the duration of a backup. The node keeps the old version of everything that changes meanwhile, so a client
	// must not be able to prolong it.
	backupTimeout = 10 * time.Minute
	// backupFrame is the maximum number of bytes of a backup in one frame.
	backupFrame = 64 << 10
)

// Backup writes a backup of the whole state to w, for the node itself. Clients get theirs from Caller.Backup. It contains everything
// that the cluster acknowledged before the call. The node continues to serve meanwhile. w should not block for long. The error is
// a write error, or a *ProblemError if the node cannot prove that its state is current, or is writing another backup.
func (s *Server) Backup(w io.Writer) (backup.Header, error) { return s.backup(w, nil) }

// Backup is like Server.Backup. It also rejects a caller that is not an operator, and records the outcome in the audit log. The
// writes of w must fail when the client has stopped reading, and after abort. Another goroutine calls abort, once, after ten minutes
// or when the caller ends, and Backup waits for it. If the caller has ended already, the error wraps ErrEnded.
func (c *Caller) Backup(w io.Writer, abort func()) (h backup.Header, err error) {
	err = c.download(abort, func() (err error) {
		h, err = c.server.backup(w, &c.inbox.peer)
		return err
	})
	return h, err
}

// download runs send, and calls abort if that takes too long or the caller ends.
func (c *Caller) download(abort func(), send func() error) error {
	ctx, cancel := c.Context(context.Background())
	defer cancel()
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	aborted := make(chan struct{})
	stop := context.AfterFunc(ctx, func() {
		abort()
		close(aborted)
	})
	defer func() {
		if !stop() {
			<-aborted
		}
	}()
	defer c.server.clocks.Mono.AfterFunc(backupTimeout, cancel).Stop()
	return send()
}

// requireOperator returns a *ProblemError, and records the rejection, unless the client is an operator.
func (s *Server) requireOperator(client *transport.Peer, because string) error {
	rejected := s.Revoked(*client) // the node may have learned of it just now, and ends the client only a moment later
	if !s.operators.Operator(client.Principal) {
		rejected = fmt.Sprintf("%q is not an operator of this cluster, and %s: ask an operator", client.Principal, because)
	}
	if s.Routes().Removed() {
		rejected = engine.RemovedDetail
	}
	if rejected == "" {
		return nil
	}
	s.note(audit.Record{
		Action: audit.Rejected, Principal: client.Principal, Host: client.Address, Reason: rejected,
		Address: client.Address, Credential: client.Serial,
	})
	return notPermitted(rejected)
}

// backup writes a backup for a client, or for the node if that is nil. It checks the client's permissions when this node has
// everything that was acknowledged before the call.
func (s *Server) backup(w io.Writer, client *transport.Peer) (backup.Header, error) {
	began := s.now()
	why := s.prove()
	if since, _ := s.fresh.last(); since.mono.Before(began.mono) {
		stale := s.noLeader(lockstepv1.Code_CODE_NO_LEADER, s.id.Node+" cannot prove that its data is current: "+why)
		return backup.Header{}, &ProblemError{stale}
	}
	if client != nil {
		if err := s.requireOperator(client, "a backup contains everything"); err != nil {
			return backup.Header{}, err
		}
	}
	select { // after the access check, so that others cannot block an operator's backup
	case s.backupLock <- struct{}{}:
	default:
		return backup.Header{}, &ProblemError{&lockstepv1.Problem{
			Code: lockstepv1.Code_CODE_RESOURCE_EXHAUSTED, RetryAfterNs: int64(time.Second),
			Detail: "this node is writing another backup; try again when it is complete, or ask another node",
		}}
	}
	defer func() { <-s.backupLock }()
	if client != nil {
		s.note(audit.Record{
			Action: audit.BackupSent, Principal: client.Principal, Host: client.Address, Address: client.Address, Credential: client.Serial,
		})
	}
	view := s.replica.View()
	h := backup.Header{
		Cluster: s.id.Cluster, ClusterID: s.cluster.ClusterID(), Index: view.Index(), Term: view.Term(),
		Saved: s.clocks.Wall().UTC().Truncate(time.Second), Node: s.id.Node, Version: s.id.Version,
	}
	for _, m := range s.cluster.Members() {
		h.Members = append(h.Members, backup.Member{Node: m.GetNode(), Address: m.GetAddress(), Voter: m.GetVoter()})
	}
	h.Describe(view)
	return h, backup.Write(w, h, backup.Throttled(view, s.clocks.Mono))
}

// serveBackup sends a backup or a bug report to a client.
func (s *Server) serveBackup(_ context.Context, in *peers.Inbound) {
	timer := s.clocks.Mono.AfterFunc(backupTimeout, in.Stream.Reset)
	defer timer.Stop()
	request := new(lockstepv1.BackupRequest)
	if err := transport.ReadMessage(in.Frames, request); err != nil {
		in.Stream.Reset()
		return
	}
	to := &backupStream{out: deadlineWriter{in.Stream, s.clocks.Mono}}
	err := s.sendFile(request, to, &in.Peer)
	switch rejected := new(ProblemError); {
	case errors.As(err, &rejected):
		to.send(&lockstepv1.BackupFrame{Body: &lockstepv1.BackupFrame_Problem{Problem: rejected.Problem}})
	case err != nil, to.err != nil: // the client is gone, or reads too slowly
		in.Stream.Reset()
		return
	default:
		to.send(&lockstepv1.BackupFrame{Body: &lockstepv1.BackupFrame_Done{Done: true}})
	}
	if to.err != nil || in.Stream.CloseWrite() != nil {
		in.Stream.Reset()
	}
}

func (s *Server) sendFile(request *lockstepv1.BackupRequest, to *backupStream, client *transport.Peer) error {
	if request.GetReport() {
		return s.sendReport(to, client)
	}
	h, err := s.backup(to, client)
	if err == nil && to.err == nil {
		s.logger.Info("sent a backup", "principal", client.Principal, "index", h.Index, "locks", h.Locks, "bytes", to.bytes)
	}
	return err
}

// backupStream sends what is written to it in frames.
type backupStream struct {
	out   io.Writer
	frame []byte
	bytes int64
	err   error
}

// Write implements io.Writer.
func (b *backupStream) Write(p []byte) (n int, err error) {
	for n < len(p) && b.err == nil {
		part := p[n:min(len(p), n+backupFrame)]
		b.send(&lockstepv1.BackupFrame{Body: &lockstepv1.BackupFrame_Data{Data: part}})
		n += len(part)
	}
	b.bytes += int64(n)
	return n, b.err
}

func (b *backupStream) send(f *lockstepv1.BackupFrame) {
	b.frame, b.err = transport.AppendMessage(b.frame[:0], f)
	if b.err == nil {
		_, b.err = b.out.Write(b.frame)
	}
}

// ReportBackups sets what the status says about scheduled backups. state must not be changed afterwards.
func (s *Server) ReportBackups(state *lockstepv1.ScheduledBackups) { s.backups.Store(state) }
