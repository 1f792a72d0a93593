package engine

import (
	"encoding/binary"
	"fmt"
	"testing"
	"time"
)

// BenchmarkKeys measures the cost of one key change, with 64 clients making 25,000 changes per second.
func BenchmarkKeys(b *testing.B) {
	e, commands := openSessions(b, 0), make([]Command, 64)
	for i := range commands {
		k := KeyChange{Path: fmt.Sprint("/redis/0/orders:", i), Action: KeyPut, Data: "0123456789abcdef", Hold: time.Minute}
		commands[i] = &ChangeKeys{Principal: "p", Label: "redis 10.0.0.1", Keys: []KeyChange{k}}
	}
	for n := 0; n < b.N; n += len(commands) {
		for i, c := range commands {
			binary.BigEndian.PutUint64(c.(*ChangeKeys).SecretHash[:], uint64(1+n+i))
		}
		batch := Batch{Time: e.time + LogTime(2500*time.Microsecond), Commands: commands}
		for i, result := range e.Apply(Entry{Index: e.index + 1, Term: e.term, Batch: batch}).Results {
			k, response := &commands[i].(*ChangeKeys).Keys[0], result.(*Keys)
			if !response.Changed {
				b.Fatal(response)
			}
			k.ExpectedToken, k.ExpectedExpiry, k.Action = response.Keys[0].Token, response.Keys[0].ExpiresAt, KeyPut+KeyDelete-k.Action
		}
	}
}
