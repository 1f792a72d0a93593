// Command examples runs one example from docs/clients/go.md. TestGoClientDocExamplesRun builds it together
// with a generated file that maps each example's index to its function.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"

	"lockstep/client"
)

// sharedClient is the client that the examples use.
var sharedClient *client.Client

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	var err error
	sharedClient, err = client.Open(ctx)
	if err != nil {
		log.Fatal(err)
	}
	defer sharedClient.Close()
	err = examples[os.Args[1]](ctx, sharedClient, nil, nil, nil, nil)
	if err != nil && !(ctx.Err() != nil && errors.Is(err, context.Canceled)) {
		log.Fatal("failed: ", err)
	}
}

// use stands in for application code in the examples. It prints and exercises its arguments.
func use(results ...any) {
	for _, result := range results {
		switch r := result.(type) {
		case nil:
		case error:
			fmt.Println("error:", r)
		case *client.Client:
			if r != nil {
				fmt.Println("connected to", r.Home().Members())
				r.Close()
			}
		case *client.Lock:
			fmt.Println("session with TTL", r.Session().TTL())
			use(r.Acquire(context.Background()))
		case *client.Grant:
			if r != nil {
				printAndRelease(r)
			}
		default:
			fmt.Printf("%+v\n", r)
		}
	}
}

// printAndRelease prints the server's view of a grant and releases it.
func printAndRelease(g *client.Grant) {
	for l, err := range sharedClient.ListLocks(context.Background(), g.Path()).All() {
		if err != nil {
			log.Fatal(err)
		}
		for _, h := range l.Holders {
			fmt.Print("holding ", l.Path, " ", h.Mode)
			if h.ExpiresAt > 0 {
				fmt.Print(" for ", h.ExpiresAt.Sub(h.GrantedAt))
			}
			fmt.Println()
		}
	}
	if err := g.Release(context.Background()); err != nil {
		log.Fatal(err)
	}
}
