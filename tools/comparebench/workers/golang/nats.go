package main

import (
	"context"
	"errors"
	"os"
	"sync"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

var errKeyBusy = &jetstream.APIError{ErrorCode: jetstream.JSErrCodeStreamWrongLastSequenceConstant}

// runNATS uses the lock from ../../nats.go, but fails instead of waiting.
func runNATS() error {
	ctx := context.Background()
	conn, err := nats.Connect(os.Getenv("NATS"), nats.NoReconnect())
	if err != nil {
		return err
	}
	defer conn.Close()
	js, err := jetstream.New(conn)
	if err != nil {
		return err
	}
	bucket, err := js.KeyValue(ctx, "locks")
	if err != nil {
		return err
	}
	var deletions sync.Map // revisions by path
	return serveLoads(func(path string, work func()) error {
		stored, _ := deletions.Load(path)
		lastDeletion, _ := stored.(uint64)
		revision, err := bucket.Update(ctx, path, nil, lastDeletion)
		if errors.Is(err, jetstream.ErrKeyRevisionMismatch) { // the deletion has expired, or the key is busy
			revision, err = bucket.Create(ctx, path, nil)
		}
		if err != nil {
			return err
		}
		work()
		deletion := &nats.Msg{Subject: "$KV.locks." + path, Header: nats.Header{"KV-Operation": {"DEL"}}}
		ack, err := js.PublishMsg(ctx, deletion, jetstream.WithExpectLastSequencePerSubject(revision))
		for errors.Is(err, errKeyBusy) {
			ack, err = js.PublishMsg(ctx, deletion, jetstream.WithExpectLastSequencePerSubject(revision))
		}
		if err != nil {
			return err
		}
		deletions.Store(path, ack.Sequence)
		return nil
	})
}
