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
	// backupTimeout limits the duration of a backup. A backup pins an old version of the state in
	// memory, so a slow client must not be able to keep it open.
	backupTimeout       = 10 * time.Minute
	maxBackupFrameBytes = 64 << 10
)

// Backup writes a full backup to w while the node keeps serving. It does no access check, so client
// requests must use Caller.Backup. The backup includes every write acknowledged before the call. w
// should not block for long. Backup returns a *ProblemError if the node cannot confirm that it is up
// to date or another backup is in progress.
func (s *Server) Backup(w io.Writer) (backup.Header, error) { return s.writeBackup(w, nil) }

// Backup is like Server.Backup, but requires the caller to be an operator and writes an audit record.
// After ten minutes, or when the caller is closed, it calls abort once from another goroutine and
// waits for it to return. Writes to w must fail after that, or if the client stops reading. If the
// caller is already closed, the error wraps ErrCallerClosed.
func (c *Caller) Backup(w io.Writer, abort func()) (h backup.Header, err error) {
	err = c.downloadWithTimeout(abort, func() (err error) {
		h, err = c.server.writeBackup(w, &c.gatewayInbox.peer)
		return err
	})
	return h, err
}

// downloadWithTimeout runs send, and calls abort if that takes too long or the caller is closed.
func (c *Caller) downloadWithTimeout(abort func(), send func() error) error {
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

// requireOperator checks that the client is an operator. If not, it audits the rejection and returns a
// *ProblemError.
func (s *Server) requireOperator(client *transport.Peer, reason string) error {
	err := s.CheckRevoked(*client) // the revocation may be too recent for the client to have been disconnected
	if !s.accessControl.IsOperator(client.Principal) {
		err = fmt.Errorf("%q is not an operator of this cluster; operator access is required because %s", client.Principal, reason)
	}
	if s.Routes().IsClusterRemoved() {
		err = errors.New(engine.ClusterRemovedDetail)
	}
	if err == nil {
		return nil
	}
	s.writeAuditRecord(audit.Record{
		Action: audit.ActionRejected, Principal: client.Principal, Host: client.Address, Reason: err.Error(),
		Address: client.Address, Credential: client.Credential,
	})
	return notPermittedError(err.Error())
}

// writeBackup writes a backup. If client is not nil, its permissions are checked after catching up
// with the leader.
func (s *Server) writeBackup(w io.Writer, client *transport.Peer) (backup.Header, error) {
	began := s.readClocks()
	syncErr := s.syncWithLeader()
	if syncedAt, _ := s.freshnessTracker.lastSync(); syncedAt.monoTime.Before(began.monoTime) {
		stale := s.problemWithLeader(lockstepv1.Code_CODE_NO_LEADER,
			fmt.Sprintf("%s cannot confirm that its data is up to date: %v", s.identity.Node, syncErr))
		return backup.Header{}, &ProblemError{stale}
	}
	if client != nil {
		if err := s.requireOperator(client, "a backup contains all data"); err != nil {
			return backup.Header{}, err
		}
	}
	select { // lock after the access check, so that unauthorized clients cannot block backups
	case s.backupMutex <- struct{}{}:
	default:
		return backup.Header{}, &ProblemError{&lockstepv1.Problem{
			Code: lockstepv1.Code_CODE_RESOURCE_EXHAUSTED, RetryAfterNs: int64(time.Second),
			Detail: "another backup is in progress on this node; try again later or use another node",
		}}
	}
	defer func() { <-s.backupMutex }()
	if client != nil {
		s.writeAuditRecord(audit.Record{
			Action: audit.ActionBackupSent, Principal: client.Principal, Host: client.Address,
			Address: client.Address, Credential: client.Credential,
		})
	}
	view := s.replica.View()
	h := backup.Header{
		Cluster: s.identity.Cluster, ClusterID: s.clusterInfo.ClusterID(), Index: view.Index(), Term: view.Term(),
		SavedAt: s.clocks.Wall().UTC().Truncate(time.Second), Node: s.identity.Node, Version: s.identity.Version,
	}
	for _, m := range s.clusterInfo.Members() {
		h.Members = append(h.Members, backup.Member{Node: m.GetNode(), Address: m.GetAddress(), IsVoter: m.GetVoter()})
	}
	h.FillFromEngineView(view)
	return h, backup.Write(w, h, backup.ThrottleStateImage(view, s.clocks.Mono))
}

// serveBackup sends a backup or a bug report to a client.
func (s *Server) serveBackup(_ context.Context, in *peers.InboundStream) {
	timer := s.clocks.Mono.AfterFunc(backupTimeout, in.Stream.Reset)
	defer timer.Stop()
	request := new(lockstepv1.BackupRequest)
	if err := transport.ReadMessage(in.FrameReader, request); err != nil {
		in.Stream.Reset()
		return
	}
	writer := &backupFrameWriter{out: deadlineWriter{in.Stream, s.clocks.Mono}}
	err := s.sendBackupOrBugReport(request, writer, &in.Peer)
	switch rejected := new(ProblemError); {
	case errors.As(err, &rejected):
		writer.sendFrame(&lockstepv1.BackupFrame{Body: &lockstepv1.BackupFrame_Problem{Problem: rejected.Problem}})
	case err != nil, writer.err != nil: // the client is gone, or reads too slowly
		in.Stream.Reset()
		return
	default:
		writer.sendFrame(&lockstepv1.BackupFrame{Body: &lockstepv1.BackupFrame_Done{Done: true}})
	}
	if writer.err != nil || in.Stream.CloseWrite() != nil {
		in.Stream.Reset()
	}
}

func (s *Server) sendBackupOrBugReport(request *lockstepv1.BackupRequest, writer *backupFrameWriter, client *transport.Peer) error {
	if request.GetBugReport() {
		return s.sendBugReport(writer, client)
	}
	h, err := s.writeBackup(writer, client)
	if err == nil && writer.err == nil {
		s.logger.Info("sent a backup", "principal", client.Principal, "index", h.Index, "locks", h.LockCount, "bytes", writer.bytesWritten)
	}
	return err
}

type backupFrameWriter struct {
	out          io.Writer
	frameBuf     []byte
	bytesWritten int64
	err          error
}

// Write implements io.Writer.
func (b *backupFrameWriter) Write(p []byte) (n int, err error) {
	for n < len(p) && b.err == nil {
		part := p[n:min(len(p), n+maxBackupFrameBytes)]
		b.sendFrame(&lockstepv1.BackupFrame{Body: &lockstepv1.BackupFrame_Data{Data: part}})
		n += len(part)
	}
	b.bytesWritten += int64(n)
	return n, b.err
}

func (b *backupFrameWriter) sendFrame(f *lockstepv1.BackupFrame) {
	b.frameBuf, b.err = transport.AppendMessage(b.frameBuf[:0], f)
	if b.err == nil {
		_, b.err = b.out.Write(b.frameBuf)
	}
}

// SetBackupStatus updates the scheduled backup section of the status. The caller must not modify state afterward.
func (s *Server) SetBackupStatus(state *lockstepv1.ScheduledBackups) { s.backupStatus.Store(state) }
