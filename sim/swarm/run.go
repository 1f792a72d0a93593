package swarm

import (
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"lockstep/sim/checker"
)

// Run is the result of one seed.
type Run struct {
	Seed     uint64            `json:"seed"`
	Digest   Digest            `json:"digest"`
	Verdict  checker.Verdict   `json:"verdict"`
	Findings []checker.Finding `json:"findings,omitempty"`
	Counts   checker.Counts    `json:"counts"`
	// VirtualTime and WallTime are the run's simulated and wall-clock durations.
	VirtualTime time.Duration `json:"virtual_time_ns"`
	WallTime    time.Duration `json:"wall_time_ns"`
	// Repeated is set if the run was repeated.
	Repeated bool `json:"repeated,omitzero"`
	// index is the position of the seed in the swarm.
	index int
}

// Digest is the hash of a guest's output.
type Digest [32]byte

// String returns the digest in hexadecimal, or "none" if the run has no digest because it cannot be
// repeated exactly.
func (d Digest) String() string {
	if d == (Digest{}) {
		return "none"
	}
	return hex.EncodeToString(d[:])
}

// short returns the start of the digest.
func (d Digest) short() string { return fmt.Sprintf("%.12s", d) }

// MarshalText implements encoding.TextMarshaler.
func (d Digest) MarshalText() ([]byte, error) { return []byte(d.String()), nil }

// unrepeatableFailure reports whether the run failed and cannot be repeated exactly.
func (r Run) unrepeatableFailure() bool {
	return r.Digest == (Digest{}) && r.Verdict.IsShrinkable()
}

// Line returns the machine-readable result line.
func (r Run) Line() string {
	return fmt.Sprintf("seed=%d digest=%v verdict=%v", r.Seed, r.Digest, r.Verdict)
}

// RunOf summarizes a checker result.
func RunOf(seed uint64, j *checker.Result) Run {
	return Run{
		Seed: seed, Digest: j.OutputDigest, Verdict: j.Verdict, Findings: j.Findings, Counts: j.Counts,
		VirtualTime: j.RunnerResult.World.VirtualTime, WallTime: j.WallTime,
	}
}

// differ returns an error if two runs of the same plan differ. Runs that
// exceeded their time limit or have no digest cannot be compared.
func differ(a, b *checker.Result) error {
	if a.TimedOut || b.TimedOut || a.OutputDigest == (Digest{}) || a.OutputDigest == b.OutputDigest && a.Verdict == b.Verdict {
		return nil
	}
	says := fmt.Sprintf("two runs of the same plan differ: digest %s (%v), then %s (%v)",
		Digest(a.OutputDigest).short(), a.Verdict, Digest(b.OutputDigest).short(), b.Verdict)
	for i, l := range a.History.Lines {
		if i >= len(b.History.Lines) {
			return fmt.Errorf("%s; the second history ends before event %d", says, l.Seq)
		}
		one, other := printed(l), printed(b.History.Lines[i])
		if one != other {
			return fmt.Errorf("%s; event %d was %s, then %s", says, l.Seq, one, other)
		}
	}
	if len(b.History.Lines) > len(a.History.Lines) {
		return fmt.Errorf("%s; the first history ends after event %d", says, len(a.History.Lines))
	}
	return errors.New(says + "; the histories are equal, but the guest's results differ")
}

func printed(line any) string {
	text, err := json.Marshal(line)
	if err != nil {
		return err.Error()
	}
	const limit = 300
	if len(text) > limit {
		text = append(text[:limit:limit], "..."...)
	}
	return string(text)
}
