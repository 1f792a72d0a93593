// Command firstlock acquires a lock, prints its token and floor, and releases it.
package main

import (
	"context"
	"fmt"
	"log"

	"lockstep/client"
)

func main() {
	if err := run(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	c, err := client.Open(ctx) // uses the cluster that `make run` started
	if err != nil {
		return err
	}
	defer c.Close()
	return c.Do(ctx, "/orders/eu/42", func(ctx context.Context, g *client.Grant) error {
		// ctx is cancelled when the lock is no longer valid. Send token and floor with each write,
		// so that the resource can reject writes of earlier holders: see client/fence.
		fmt.Printf("holding %s with token %v, floor %v\n", g.Path(), g.Token(), g.Floor())
		return ctx.Err()
	})
}
