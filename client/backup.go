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
	// backupSilence is how long a node may send nothing during a backup.
	backupSilence = 30 * time.Second
	// backupPause is the pause between two rounds in which no node began a backup.
	backupPause = 500 * time.Millisecond
)

// Backup implements admin.Client.Backup.
func (b internalAPI) Backup(ctx context.Context, w io.Writer) error {
	c := b.cluster
	to := &countingWriter{to: w}
	begin, cancel := c.withTimeout(ctx, c.cfg.RequestTimeout)
	defer cancel()
	for {
		nodes := c.candidates("")
		var errs []error
		fatal := true
		for i := range nodes { // the leader is the first candidate, and the last choice
			err := c.backup(ctx, nodes[(i+1)%len(nodes)], new(lockstepv1.BackupRequest), to)
			switch {
			case err == nil:
				return nil
			case to.err != nil:
				return to.err
			case ctx.Err() != nil:
				return &Error{Op: "backup", Err: ErrUnavailable, Detail: "it was interrupted", Cause: cause(ctx)}
			case to.written > 0, errors.Is(err, ErrNotPermitted): // the others would refuse it, too, and record it again
				return withOp("backup", "", err)
			}
			errs, fatal = append(errs, err), fatal && permanent(err)
		}
		if fatal {
			return withOp("backup", "", joined(errs...))
		}
		select {
		case <-c.mono().After(backupPause):
		case <-begin.Done():
			return withOp("backup", "", joined(errs...))
		}
	}
}

// Report implements admin.Client.Report.
func (b internalAPI) Report(ctx context.Context, endpoint string, w io.Writer) error {
	to := &countingWriter{to: w}
	switch err := b.cluster.backup(ctx, endpoint, &lockstepv1.BackupRequest{Report: true}, to); {
	case err == nil, to.err != nil:
		return to.err
	default:
		return withOp("report", "", err)
	}
}

// countingWriter counts what it passes on, and keeps the first error.
type countingWriter struct {
	to      io.Writer
	written int64
	err     error
}

func (w *countingWriter) Write(p []byte) (int, error) {
	n, err := w.to.Write(p)
	w.written += int64(n)
	if err != nil && w.err == nil {
		w.err = err
	}
	return n, err
}

// backup copies the backup or the bug report of one node to w.
func (c *Cluster) backup(ctx context.Context, address string, request *lockstepv1.BackupRequest, w io.Writer) error {
	n, err := c.links[0].openWithRetry(ctx, address, false /* ignoreEpoch */)
	if err != nil {
		return err
	}
	defer n.close(errors.New("the backup has ended"))
	stop := context.AfterFunc(ctx, func() { n.close(context.Cause(ctx)) })
	defer stop()
	ch, err := n.open(transport.PurposeBulk)
	if err != nil {
		return err
	}
	if err := ch.out.TryEnqueueMessage(request); err != nil {
		return err
	}
	welcome, err := ch.readWelcome()
	if err == nil {
		err = c.noteWelcome(welcome)
	}
	for err == nil {
		err = ch.stream.SetReadDeadline(c.mono().Now().Add(backupSilence))
		if err != nil {
			break
		}
		f := new(lockstepv1.BackupFrame)
		err = transport.ReadMessage(ch.frames, f)
		if err != nil {
			err = fmt.Errorf("%s stopped sending the file: %w", n.node(), err)
			break
		}
		switch body := f.GetBody().(type) {
		case *lockstepv1.BackupFrame_Data:
			_, err = w.Write(body.Data)
		case *lockstepv1.BackupFrame_Done:
			return nil
		case *lockstepv1.BackupFrame_Problem:
			_, err = classify(body.Problem)
			var refused *Error
			if errors.As(err, &refused) && errors.Is(refused, ErrNotPermitted) {
				refused.Reason = ReasonForbidden // a node refuses a backup for no other reason
			}
		default:
			err = fmt.Errorf("%s sent an unknown frame", n.node())
		}
	}
	return err
}
