// Command baretls measures the memory of a server that does nothing but keep idle connections with mutual TLS. No node can need
// less for a client. It has the certificates and the garbage collector of a node, and measures as BenchmarkMemory does.
package main

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"os/exec"
	"runtime"
	"time"

	"lockstep/cmd/lockstepd/garbage"
	"lockstep/transport/certs"
)

const clients = 1000

// order is what the process of the clients needs.
type order struct {
	Address string
	Bundle  []byte
	Pair    certs.Pair
}

func main() {
	if len(os.Args) > 1 {
		dial()
		return
	}
	go garbage.Pace(context.Background())
	valid := certs.Validity{Now: time.Now(), For: time.Hour}
	authority := must(certs.NewAuthority("dev", valid))
	bundle := must(authority.Pair()).Cert
	own := must(certs.Load(bundle, must(authority.IssueNode("n1", nil, valid)), time.Now))
	listener := must(tls.Listen("tcp", "127.0.0.1:0", own.UnverifiedServerTLS("bare")))
	dialer := exec.Command(os.Args[0], "dial")
	orders := must(dialer.StdinPipe())
	must(0, dialer.Start())
	time.Sleep(10 * time.Second)
	resident, live := footprint()
	must(0, json.NewEncoder(orders).Encode(order{listener.Addr().String(), bundle, must(authority.IssueClient("dev", valid))}))
	for range clients {
		conn := must(listener.Accept()).(*tls.Conn)
		must(0, conn.Handshake())
		must(own.VerifyDialer(conn.ConnectionState().PeerCertificates))
		go conn.Read(make([]byte, 1)) // with a new stack, which the handshake has not enlarged
	}
	time.Sleep(20 * time.Second)
	residentNow, liveNow := footprint()
	fmt.Printf("bytes for a connection: %d resident, %d of live heap and stacks\n", (residentNow-resident)/clients, (liveNow-live)/clients)
	orders.Close()
}

func dial() {
	var o order
	orders := json.NewDecoder(os.Stdin)
	must(0, orders.Decode(&o))
	own := must(certs.Load(o.Bundle, o.Pair, time.Now))
	for range clients {
		defer must(tls.Dial("tcp", o.Address, own.ClientTLS("bare"))).Close()
	}
	orders.More() // until the server ends
}

func footprint() (resident, live int) {
	must(fmt.Sscan(string(must(os.ReadFile("/proc/self/statm"))), new(int), &resident))
	runtime.GC()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return resident * os.Getpagesize(), int(stats.HeapAlloc + stats.StackInuse)
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
