// Command golang is the benchmark worker for the Go client, go-zookeeper/zk and nats.go. The protocol
// is described in ../../worker.go.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"io"
	"log"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/go-zookeeper/zk"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"lockstep/client"
)

// withLock runs work while it holds the lock at path.
type withLock func(path string, work func()) error

func main() {
	run := runLockstep
	if os.Getenv("ZOOKEEPER") != "" {
		run = runZooKeeper
	} else if os.Getenv("NATS") != "" {
		run = runNATS
	}
	if err := run(); err != nil {
		log.Fatal(err)
	}
}

func runLockstep() error {
	ctx := context.Background()
	c, err := client.Open(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = c.Close() }()
	return serveLoads(func(path string, work func()) error {
		return c.Do(ctx, path, func(context.Context, *client.Grant) error {
			work()
			return nil
		})
	})
}

func runZooKeeper() error {
	conn, _, err := zk.Connect([]string{os.Getenv("ZOOKEEPER")}, 30*time.Second, zk.WithLogger(log.New(io.Discard, "", 0)))
	if err != nil {
		return err
	}
	defer conn.Close()
	return serveLoads(func(path string, work func()) error {
		lock := zk.NewLock(conn, path, zk.WorldACL(zk.PermAll))
		if err := lock.Lock(); err != nil {
			return err
		}
		work()
		return lock.Unlock()
	})
}

func serveLoads(do withLock) error {
	input := bufio.NewScanner(os.Stdin)
	for input.Scan() {
		fields := strings.Fields(input.Text())
		durationMillis, durationErr := strconv.ParseInt(fields[0], 10, 64)
		holdTime, holdErr := time.ParseDuration(fields[1] + "ms")
		if err := errors.Join(durationErr, holdErr); err != nil {
			return err
		}
		deadline, paths := nowMicros()+1000*durationMillis, fields[2:]
		times := make([][]int64, len(paths))
		var callers errgroup.Group
		for i, path := range paths {
			callers.Go(func() (err error) {
				times[i], err = runCaller(do, path, deadline, holdTime)
				return err
			})
		}
		if err := callers.Wait(); err != nil {
			return err
		}
		if err := json.NewEncoder(os.Stdout).Encode(times); err != nil {
			return err
		}
	}
	return input.Err()
}

func runCaller(do withLock, path string, deadline int64, holdTime time.Duration) (times []int64, err error) {
	for err == nil && (len(times) == 0 || nowMicros() < deadline) {
		err = do(path, func() {
			acquiredAt := nowMicros()
			time.Sleep(holdTime)
			times = append(times, acquiredAt, nowMicros())
		})
	}
	return times, err
}

func nowMicros() int64 {
	var t unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_MONOTONIC, &t) // always available on Linux
	return t.Nano() / 1000
}
