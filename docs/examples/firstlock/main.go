// Command firstlock acquires a lock, prints its fencing token, and releases it.
package main

import (
	"context"
	"fmt"
	"log"

	"lockstep/client"
)

func main() {
	ctx := context.Background()
	c, err := client.Open(ctx)
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	if err := printToken(ctx, c); err != nil {
		log.Fatal(err)
	}
}

func printToken(ctx context.Context, c *client.Client) error {
	return c.Do(ctx, "/orders/42", func(ctx context.Context, g *client.Grant) error {
		fmt.Println("holding with token", g.Token())
		return ctx.Err() // ctx is canceled if the lock is lost
	})
}
