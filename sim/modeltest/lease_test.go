package modeltest

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/engine"
)

type leaseClient struct {
	engine.AcquireLease
	// token is 0 until the lease is granted.
	token engine.Token
}

// leaseCommand generates a command that acquires, retries, extends or releases a lease. It favors recent leases.
func (g *logGenerator) leaseCommand(client *testClient) engine.Command {
	if len(g.leaseClients) == 0 || g.oneIn(3) {
		g.leaseClients = append(g.leaseClients, &leaseClient{AcquireLease: g.acquireLease(client)})
		if !g.oneIn(12) { // otherwise the request is late
			return new(g.leaseClients[len(g.leaseClients)-1].AcquireLease)
		}
	}
	c := *pickOne(g, g.leaseClients[max(0, len(g.leaseClients)-pickOne(g, 1, 3, 3, 6, 40)):]...)
	if g.oneIn(6) {
		c.Principal = g.principalOf(client)
	}
	path, token := pickOne(g, "", "", c.Path, c.Path, pickOne(g, g.paths...)), pickOne(g, 0, 0, c.token, c.token, c.token+1)
	if g.invalidOneIn > 0 && g.oneIn(g.invalidOneIn) {
		g.corruptLeaseRequest(&c.AcquireLease)
		path = c.Path
	}
	adopter := pickOne[uint64](g, 0, 0, 0, 0, 1, 2)
	switch n := g.rng.IntN(10); {
	case n < 2:
		return &engine.ReleaseLease{SecretHash: c.SecretHash, Principal: c.Principal, Path: path, Token: token, Adopter: adopter}
	case n < 3 || n < 8 && c.token != 0:
		return &engine.ExtendLease{
			SecretHash: c.SecretHash, Principal: c.Principal, Path: path, Token: token,
			Hold: pickOne(g, 0, c.Hold, time.Millisecond, 8*time.Second), Nonce: g.rng.Uint64N(3), Adopter: adopter,
		}
	case n < 5:
		c.Label, c.Wait = "again", g.randomWait()
	}
	return &c.AcquireLease
}

func (g *logGenerator) acquireLease(client *testClient) engine.AcquireLease {
	all := g.randomLockRequests()
	if g.oneIn(2) {
		slices.Reverse(all)
	}
	c := engine.AcquireLease{
		SecretHash: secretHash(fmt.Sprint("p", len(g.leaseClients))), // the first few secrets are also used by sessions
		Principal:  g.principalOf(client), Label: pickOne(g, "", "l"), Wait: g.randomWait(), Priority: g.rng.Uint32N(4),
		Path: all[0].Path, Mode: all[0].Mode, Permits: all[0].Permits, TotalPermits: all[0].TotalPermits, AdditionalLocks: all[1:],
		Hold: pickOne(g, time.Millisecond, time.Second, 4*time.Second, 4*time.Second, 12*time.Second), LockDelay: pickOne(g, 0, 0, time.Second),
	}
	if g.oneIn(20) {
		c.Hold = 0
	}
	if g.oneIn(20) {
		c.Path += "/" + strings.Repeat("x", 300) // its receipt may be long
	}
	if c.Mode == engine.Exclusive {
		c.Data = pickOne(g, "", "a", "ccccc")
	}
	if g.oneIn(5) {
		c.CheckVersion, c.IfVersion = true, pickOne(g, 0, g.valueVersions[c.Path])
	}
	return c
}

// corruptLeaseRequest modifies a request, usually making it invalid.
func (g *logGenerator) corruptLeaseRequest(c *engine.AcquireLease) {
	pickOne(g,
		func() { c.SecretHash = [32]byte{} },
		func() { c.Principal = strings.Repeat("x", pickOne(g, 256, 257)) },
		func() { c.Label = strings.Repeat("x", pickOne(g, 256, 257)) },
		func() { c.Path = strings.ToValidUTF8(g.edgeCasePath(), "//") },
		func() { c.AdditionalLocks = []engine.LockRequest{{Path: c.Path, Mode: engine.Shared}} },
		func() { c.Hold = pickOne(g, -1, 1, engine.MaxHold, engine.MaxHold+1) },
		func() { c.Data = strings.Repeat("x", pickOne(g, 4096, 4097)) },
		func() { c.IfVersion++ },
	)()
}

func (g *logGenerator) recordLeaseToken(c engine.Command, r *engine.Leased) {
	if req, ok := c.(*engine.AcquireLease); ok {
		i := slices.IndexFunc(g.leaseClients, func(c *leaseClient) bool { return c.SecretHash == req.SecretHash })
		g.leaseClients[i].token = r.Grant.Token
	}
}

// TestProp_ModelAgreesOnLeases tests contention between leases and sessions.
func TestProp_ModelAgreesOnLeases(t *testing.T) {
	if testing.Short() {
		t.Skip("not with -short: a long search of a single goroutine")
	}
	coverage := make(map[string]int)
	for seed := range uint64(140) {
		checkModelMatchesEngine(t, 20_000+seed, commandMix{aclOneIn: []int{0, 0, 0, 4, 4, 20, 20}[seed%7], leaseOneIn: 2}, coverage)
	}
	for prefix, all := range map[string][]string{
		"acquire-lease ": {
			"leased", "held", "invalid", "cancelled", "timed-out", "lease-ended", "secret-reused", "version-mismatch", "revoked",
			"wait-die", "permits-mismatch", "forbidden", "quota", "resource-exhausted", "adopted",
		},
		"extend-lease ":    {"leased", "invalid", "lease-unknown", "lease-ended", "not-holder", "revoked", "forbidden", "adopted"},
		"release-lease ":   {"done", "invalid", "lease-unknown", "lease-ended", "not-holder", "forbidden", "resource-exhausted", "adopted"},
		"lease ended for ": {"released", "hold-expired", "abandoned", "broken", "wounded", "forbidden"},
		"limit ":           {"waiting leases per principal"},
		"":                 {"wait-ended for abandoned", "grant-ended for abandoned", "epoch"},
	} {
		for _, what := range all {
			require.Positive(t, coverage[prefix+what], "never happened: %s%s", prefix, what)
		}
	}
}
