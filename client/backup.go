package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/transport"
)

const (
	backupIdleTimeout = 30 * time.Second
	// backupRetryDelay is the delay before retrying after every node has failed to start a backup.
	backupRetryDelay = 500 * time.Millisecond
)

// Backup implements admin.Client.Backup.
func (a internalAPI) Backup(ctx context.Context, w io.Writer) error {
	c := a.cluster
	dst := &countingWriter{dst: w}
	startCtx, cancel := c.withTimeout(ctx, c.cfg.RequestTimeout)
	defer cancel()
	for {
		nodes := c.dialCandidates("")
		var errs []error
		fatal := true
		for i := range nodes { // the leader is listed first, so this tries it last
			err := c.streamBackup(ctx, nodes[(i+1)%len(nodes)], new(lockstepv1.BackupRequest), dst)
			switch {
			case err == nil:
				return nil
			case dst.err != nil:
				return dst.err
			case ctx.Err() != nil:
				return &Error{Op: "backup", Err: ErrUnavailable, Detail: "transfer interrupted", Cause: contextCause(ctx)}
			case dst.written > 0, errors.Is(err, ErrNotPermitted): // other nodes would also deny it and log duplicate audit records
				return withOp("backup", "", err)
			}
			errs, fatal = append(errs, err), fatal && isPermanentError(err)
		}
		if fatal {
			return withOp("backup", "", joinErrors(errs...))
		}
		select {
		case <-c.clock().After(backupRetryDelay):
		case <-startCtx.Done():
			return withOp("backup", "", joinErrors(errs...))
		}
	}
}

// DiagnosticReport implements admin.Client.DiagnosticReport.
func (a internalAPI) DiagnosticReport(ctx context.Context, endpoint string, w io.Writer) error {
	dst := &countingWriter{dst: w}
	switch err := a.cluster.streamBackup(ctx, endpoint, &lockstepv1.BackupRequest{BugReport: true}, dst); {
	case err == nil, dst.err != nil:
		return dst.err
	default:
		return withOp("report", "", err)
	}
}

// countingWriter counts the bytes written and records the first error.
type countingWriter struct {
	dst     io.Writer
	written int64
	err     error
}

func (w *countingWriter) Write(p []byte) (int, error) {
	n, err := w.dst.Write(p)
	w.written += int64(n)
	if err != nil && w.err == nil {
		w.err = err
	}
	return n, err
}

// streamBackup streams a backup or diagnostic report from one node to w.
func (c *Cluster) streamBackup(ctx context.Context, address string, request *lockstepv1.BackupRequest, w io.Writer) error {
	n, err := c.links[0].openWithRetry(ctx, address, false /* ignoreEpoch */)
	if err != nil {
		return err
	}
	defer n.close(errors.New("backup finished"))
	stop := context.AfterFunc(ctx, func() { n.close(context.Cause(ctx)) })
	defer stop()
	ch, err := n.openStream(transport.PurposeBulk)
	if err != nil {
		return err
	}
	if err := ch.writer.TryEnqueueMessage(request); err != nil {
		return err
	}
	welcome, err := ch.readWelcome()
	if err == nil {
		err = c.applyWelcome(welcome)
	}
	for err == nil {
		err = ch.stream.SetReadDeadline(c.clock().Now().Add(backupIdleTimeout))
		if err != nil {
			break
		}
		f := new(lockstepv1.BackupFrame)
		err = transport.ReadMessage(ch.reader, f)
		if err != nil {
			err = fmt.Errorf("%s stopped sending the file: %w", n.nodeID(), err)
			break
		}
		switch body := f.GetBody().(type) {
		case *lockstepv1.BackupFrame_Data:
			_, err = w.Write(body.Data)
		case *lockstepv1.BackupFrame_Done:
			return nil
		case *lockstepv1.BackupFrame_Problem:
			_, err = classifyProblem(body.Problem)
			var rejected *Error
			if errors.As(err, &rejected) && errors.Is(rejected, ErrNotPermitted) {
				rejected.Reason = ReasonForbidden // the only reason a backup is denied
			}
		default:
			err = fmt.Errorf("%s sent an unknown frame", n.nodeID())
		}
	}
	return err
}
