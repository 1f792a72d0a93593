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

// caller is a client that requests a single lease.
type caller struct {
	engine.AcquireLease
	// token is 0 until the lease is granted.
	token engine.Token
}

// lease generates a command that acquires, retries, extends or releases a lease. It favors recent leases.
func (w *world) lease(p *testClient) engine.Command {
	if len(w.callers) == 0 || w.chance(3) {
		w.callers = append(w.callers, &caller{AcquireLease: w.acquireLease(p)})
		if !w.chance(12) { // otherwise the request is late
			return new(w.callers[len(w.callers)-1].AcquireLease)
		}
	}
	c := *pick(w, w.callers[max(0, len(w.callers)-pick(w, 1, 3, 3, 6, 40)):]...)
	if w.chance(6) {
		c.Principal = w.principalOf(p)
	}
	path, token := pick(w, "", "", c.Path, c.Path, pick(w, w.paths...)), pick(w, 0, 0, c.token, c.token, c.token+1)
	if w.wild > 0 && w.chance(w.wild) {
		w.corruptRequest(&c.AcquireLease)
		path = c.Path
	}
	adopter := pick[uint64](w, 0, 0, 0, 0, 1, 2)
	switch n := w.rng.IntN(10); {
	case n < 2:
		return &engine.ReleaseLease{SecretHash: c.SecretHash, Principal: c.Principal, Path: path, Token: token, Adopter: adopter}
	case n < 3 || n < 8 && c.token != 0:
		return &engine.ExtendLease{
			SecretHash: c.SecretHash, Principal: c.Principal, Path: path, Token: token,
			Hold: pick(w, 0, c.Hold, time.Millisecond, 8*time.Second), Nonce: w.rng.Uint64N(3), Adopter: adopter,
		}
	case n < 5:
		c.Label, c.Wait = "again", w.wait()
	}
	return &c.AcquireLease
}

func (w *world) acquireLease(p *testClient) engine.AcquireLease {
	all := w.requested()
	if w.chance(2) {
		slices.Reverse(all)
	}
	c := engine.AcquireLease{
		SecretHash: secret(fmt.Sprint("p", len(w.callers))), // the first few secrets are also used by sessions
		Principal:  w.principalOf(p), Label: pick(w, "", "l"), Wait: w.wait(), Priority: w.rng.Uint32N(4),
		Path: all[0].Path, Mode: all[0].Mode, Permits: all[0].Permits, TotalPermits: all[0].TotalPermits, AdditionalLocks: all[1:],
		Hold: pick(w, time.Millisecond, time.Second, 4*time.Second, 4*time.Second, 12*time.Second), LockDelay: pick(w, 0, 0, time.Second),
	}
	if w.chance(20) {
		c.Hold = 0
	}
	if w.chance(20) {
		c.Path += "/" + strings.Repeat("x", 300) // its receipt may be long
	}
	if c.Mode == engine.Exclusive {
		c.Data = pick(w, "", "a", "ccccc")
	}
	if w.chance(5) {
		c.CheckVersion, c.IfVersion = true, pick(w, 0, w.versions[c.Path])
	}
	return c
}

// corruptRequest modifies a request, usually making it invalid.
func (w *world) corruptRequest(c *engine.AcquireLease) {
	pick(w,
		func() { c.SecretHash = [32]byte{} },
		func() { c.Principal = strings.Repeat("x", pick(w, 256, 257)) },
		func() { c.Label = strings.Repeat("x", pick(w, 256, 257)) },
		func() { c.Path = strings.ToValidUTF8(w.oddPath(), "//") },
		func() { c.AdditionalLocks = []engine.LockRequest{{Path: c.Path, Mode: engine.Shared}} },
		func() { c.Hold = pick(w, -1, 1, engine.MaxHold, engine.MaxHold+1) },
		func() { c.Data = strings.Repeat("x", pick(w, 4096, 4097)) },
		func() { c.IfVersion++ },
	)()
}

// noteLease records a lease response on the caller that requested it.
func (w *world) noteLease(c engine.Command, r *engine.Leased) {
	if asked, is := c.(*engine.AcquireLease); is {
		i := slices.IndexFunc(w.callers, func(c *caller) bool { return c.SecretHash == asked.SecretHash })
		w.callers[i].token = r.Grant.Token
	}
}

// TestProp_ModelAgreesOnLeases tests contention between leases and sessions.
func TestProp_ModelAgreesOnLeases(t *testing.T) {
	if testing.Short() {
		t.Skip("not with -short: a long search of a single goroutine")
	}
	happened := make(map[string]int)
	for seed := range uint64(140) {
		agree(t, 20_000+seed, mix{acls: []int{0, 0, 0, 4, 4, 20, 20}[seed%7], leases: 2}, happened)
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
			require.Positive(t, happened[prefix+what], "never happened: %s%s", prefix, what)
		}
	}
}
