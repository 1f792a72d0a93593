// Command guest is a test program whose behavior is selected by its first argument.
package main

import (
	"crypto/rand"
	"fmt"
	"io"
	"os"
	"time"
)

var retainedMemory [][]byte

func main() {
	switch os.Args[1] {
	case "tell":
		input, _ := io.ReadAll(os.Stdin)
		time.Sleep(time.Hour)
		_, err := os.Open("/etc/hostname")
		fmt.Printf("%q %q %s %t\n", os.Args[2:], input, time.Now().UTC().Format(time.DateTime), err != nil)
		fmt.Fprint(os.Stderr, rand.Text())
	case "exit":
		os.Exit(3)
	case "panic":
		panic("on purpose")
	case "spin":
		fmt.Println("spinning")
		for !time.Now().IsZero() {
		}
	case "read":
		first := time.Now()
		last := first
		for range 5000 {
			last = time.Now()
		}
		fmt.Println(last.Sub(first), last.Round(0).Sub(first.Round(0)))
	case "grow":
		for {
			retainedMemory = append(retainedMemory, make([]byte, 512<<20))
		}
	}
}
