package client_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"lockstep/client"
	"lockstep/internal/clientapi"
	"lockstep/internal/clientext"
	"lockstep/nodes/nodestest"
)

// exampleCluster is an in-process, three-node cluster. Real applications use client.Open.
var exampleCluster = sync.OnceValue(func() *nodestest.Cluster {
	cluster := nodestest.Start(panickingTB{}, nodestest.Config{})
	cluster.AwaitLeader()
	return cluster
})

var exampleClientCount uint64

func connectExampleClient() *client.Client {
	cluster := exampleCluster()
	network, _ := cluster.NewClientHost("operator")
	exampleClientCount++
	c, err := clientext.New(context.Background(), clientapi.DefaultConfig(cluster.Addresses()...), clientapi.Deps{
		Network: network, Clocks: cluster.Clocks(), Rand: rand.New(rand.NewPCG(99, exampleClientCount)),
	})
	if err != nil {
		panic(err)
	}
	return c
}

// panickingTB runs a test cluster outside of a test.
type panickingTB struct{ testing.TB }

func (panickingTB) Helper()                   {}
func (panickingTB) Cleanup(func())            {}
func (panickingTB) Errorf(f string, a ...any) { panic(fmt.Sprintf(f, a...)) }
func (panickingTB) FailNow()                  { panic("failed") }

// Open a session, acquire a lock, and pass its token to the resource that it protects.
func Example() {
	ctx := context.Background()
	c := connectExampleClient()
	defer c.Close()
	session, err := c.NewSession(ctx, client.WithTTL(10*time.Second), client.WithLabel("example"))
	if err != nil {
		fmt.Println(err)
		return
	}
	defer session.End(ctx)

	grant, err := session.Lock("/example/orders/42").Acquire(ctx)
	if err != nil {
		fmt.Println(err)
		return
	}
	fmt.Println(grant.Path(), grant.Mode(), grant.Held(), grant.Token() > grant.Floor())
	fmt.Println(grant.Release(ctx), grant.Held())
	// Output:
	// /example/orders/42 exclusive true true
	// <nil> false
}

// Do cancels the function's context if the lock is lost, and releases the lock when the function returns.
func ExampleLock_Do() {
	ctx := context.Background()
	c := connectExampleClient()
	defer c.Close()
	session, _ := c.NewSession(ctx)
	defer session.End(ctx)

	err := session.Lock("/example/do").Do(ctx, func(ctx context.Context, g *client.Grant) error {
		fmt.Println("holding", g.Path())
		return ctx.Err()
	})
	fmt.Println(err)
	// Output:
	// holding /example/do
	// <nil>
}

// Use errors.Is and errors.As to handle errors.
func ExampleLock_TryAcquire() {
	ctx := context.Background()
	c := connectExampleClient()
	defer c.Close()
	session, _ := c.NewSession(ctx)
	defer session.End(ctx)

	holder, other := session.Lock("/example/try"), session.Lock("/example/try")
	grant, _ := holder.TryAcquire(ctx)
	_, err := other.TryAcquire(ctx)
	var rejection *client.Error
	if errors.Is(err, client.ErrHeld) && errors.As(err, &rejection) {
		fmt.Println("held with our token:", rejection.Holder.Token == grant.Token())
	}

	_, err = other.Acquire(ctx, client.WithWait(100*time.Millisecond))
	fmt.Println("not granted in time:", errors.Is(err, client.ErrTimeout))
	// Output:
	// held with our token: true
	// not granted in time: true
}

// Use a short hold and extend it after each step, so that the lock is released quickly if the work hangs.
func ExampleGrant_Extend() {
	ctx := context.Background()
	c := connectExampleClient()
	defer c.Close()

	err := c.Do(ctx, "/example/extend", func(ctx context.Context, g *client.Grant) error {
		for step := range 3 {
			fmt.Println("step", step)
			if err := g.Extend(ctx, time.Minute); err != nil {
				return err
			}
		}
		return nil
	}, client.WithHold(time.Minute))
	fmt.Println(err)
	// Output:
	// step 0
	// step 1
	// step 2
	// <nil>
}

// Readers share the lock. A writer waits for all of them.
func ExampleWithMode_shared() {
	ctx := context.Background()
	c := connectExampleClient()
	defer c.Close()
	session, _ := c.NewSession(ctx)
	defer session.End(ctx)

	first, _ := session.Lock("/example/shared", client.WithMode(client.ModeShared)).Acquire(ctx)
	second, _ := session.Lock("/example/shared", client.WithMode(client.ModeShared)).Acquire(ctx)
	fmt.Println(first.Held(), second.Held(), first.Floor() == second.Floor())
	_, err := session.Lock("/example/shared").TryAcquire(ctx)
	fmt.Println(errors.Is(err, client.ErrHeld))
	// Output:
	// true true true
	// true
}

// Range over a watch to receive lock events.
func ExampleClient_Watch() {
	ctx := context.Background()
	c := connectExampleClient()
	defer c.Close()
	session, _ := c.NewSession(ctx)
	defer session.End(ctx)
	lock := session.Lock("/example/watched/a")

	for e, err := range c.Watch(ctx, "/example/watched", client.WatchListing()) {
		if err != nil {
			fmt.Println(err)
			return
		}
		switch e.Kind {
		case client.EventListing:
			fmt.Println(len(e.Locks), "locks")
			grant, _ := lock.Acquire(ctx)
			_ = grant.Release(ctx)
		case client.EventGrantEnded:
			fmt.Println(e.Kind, e.Path, e.Reason)
			return
		default:
			fmt.Println(e.Kind, e.Path)
		}
	}
	// Output:
	// 0 locks
	// granted /example/watched/a
	// grant ended /example/watched/a released
}
