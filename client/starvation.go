package client

import (
	"context"
	"runtime"
	"time"
)

const (
	// starvedAfter is the wait for the CPU at which a process counts as starved. A handshake waits for it several times.
	starvedAfter = 50 * time.Millisecond
	// maxDeferrals is how often a dial is put off. The program's own work may never leave the CPU free.
	maxDeferrals = 4
	// deferralFactor bounds each pause, as a multiple of the wait for the CPU.
	deferralFactor = 8
)

// awaitCPU puts a dial off while this process is starved of CPU time. It returns at once in a healthy process.
//
// To a starved client, every node looks dead. If many such clients reacted with handshakes, they would starve each other
// further, until no handshake finished in time. So a client first checks its own health, as in Dadgar, Phillips and Currey,
// "Lifeguard: Local Health Awareness for More Accurate Failure Detection" (2018).
func (c *Client) awaitCPU(ctx context.Context) {
	for range maxDeferrals {
		began := c.mono().Now()
		runtime.Gosched() // a timer would not do: its goroutine overtakes those that are waiting
		waited := c.mono().Since(began)
		if waited < starvedAfter {
			return
		}
		limit := min(deferralFactor*waited, c.cfg.DialTimeout)
		if !c.sleep(ctx, time.Duration(c.rng.draw(int64(limit)))) {
			return
		}
	}
}
