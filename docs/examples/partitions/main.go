// Command partitions splits 16 partitions among the live workers.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"lockstep/client"
	"lockstep/client/members"
)

const partitionCount = 16

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: partitions NAME TTL_SECONDS")
	}
	ttl, err := time.ParseDuration(os.Args[2] + "s")
	if err != nil {
		log.Fatal(err)
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	if err := runWorker(ctx, os.Args[1], ttl); ctx.Err() == nil {
		log.Fatal(err)
	}
}

// runWorker returns when ctx is canceled or the membership ends, after releasing its partitions.
func runWorker(ctx context.Context, name string, ttl time.Duration) error {
	c, err := client.Open(ctx, client.WithSessionTTL(ttl))
	if err != nil {
		return err
	}
	defer c.Close()
	me, err := members.Join(ctx, c, "/app/workers", name, []byte("ready"))
	if err != nil {
		return err
	}
	defer me.Leave(context.Background())

	var tasks sync.WaitGroup
	defer tasks.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	context.AfterFunc(me.Context(), func() { cancel(context.Cause(me.Context())) })

	running := map[int]context.CancelFunc{}
	for view, err := range members.Watch(ctx, c, "/app/workers") {
		if err != nil {
			cancel(err)
			break
		}
		workers := view.Members()
		for partition := range partitionCount {
			isAssigned := len(workers) > 0 && workers[partition%len(workers)].Name == name
			if stop, isRunning := running[partition]; isAssigned && !isRunning {
				ctx, stop := context.WithCancel(ctx)
				running[partition] = stop
				tasks.Go(func() { runPartition(ctx, c, partition) })
			} else if !isAssigned && isRunning {
				stop()
				delete(running, partition)
			}
		}
	}
	return context.Cause(ctx)
}

func runPartition(ctx context.Context, c *client.Client, partition int) {
	for {
		err := c.Do(ctx, fmt.Sprint("/app/partitions/", partition), func(ctx context.Context, g *client.Grant) error {
			fmt.Println("started partition", partition, "with token", g.Token())
			defer fmt.Println("stopped partition", partition)
			for ctx.Err() == nil { // ctx is also canceled if the lock is lost
				time.Sleep(time.Second) // Do one step here, and fence its writes with g.Token() and g.Floor().
			}
			return nil
		})
		if ctx.Err() != nil {
			return
		}
		log.Printf("retrying partition %d: %v", partition, err)
		time.Sleep(time.Second)
	}
}
