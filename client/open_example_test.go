package client_test

import (
	"context"
	"errors"
	"fmt"

	"lockstep/client"
)

// With a cluster started by `lockstepd dev`, Open needs no options. The other examples
// start a cluster of their own.
func ExampleOpen() {
	ctx := context.Background()
	c, err := client.Open(ctx)
	if err != nil {
		fmt.Println(err)
		return
	}
	defer c.Close()
	err = c.Do(ctx, "/orders/eu/42", func(ctx context.Context, g *client.Grant) error {
		// ctx is cancelled when the lock is no longer valid.
		fmt.Println("holding", g.Path(), "with token", g.Token(), "and floor", g.Floor())
		return nil
	})
	switch {
	case errors.Is(err, client.ErrUnavailable):
		fmt.Println("the service is down:", err)
	case err != nil:
		fmt.Println(err)
	}
}

// For any other cluster, name endpoints and certificates.
func ExampleOpen_elsewhere() {
	c, err := client.Open(context.Background(),
		client.WithEndpoints("lock1.example:7400", "lock2.example:7400", "lock3.example:7400"),
		client.WithTLSFiles("ca.pem", "client.pem", "client-key.pem"),
		client.WithCluster("production"))
	if err != nil {
		fmt.Println(err)
		return
	}
	defer c.Close()
}
