package swarm

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"lockstep/chaos/plan"
	"lockstep/sim/checker"
)

// Config configures a swarm.
type Config struct {
	Recipe
	// Seeds lists the seeds to run, in order. It must not be empty.
	Seeds []uint64
	// Balance allows each seed to be replaced by a nearby seed that improves coverage. See Balancer.
	Balance bool
	// Workers is the number of concurrent runs, each on its own core. It must be at least 1.
	Workers int
	// RepeatEvery reruns every nth seed to check determinism. 0 disables this. Failed runs are repeated
	// regardless.
	RepeatEvery int
	// TimeLimit stops the swarm from starting new runs after this much wall-clock time. 0 means no limit.
	TimeLimit time.Duration
	// Timeout limits each run's wall-clock time. 0 means no limit. The default is generous, to avoid
	// spurious failures on busy machines.
	Timeout time.Duration
	// Brief limits the output to failures and a progress line every minute.
	Brief bool
	// Gates fails the swarm if coverage is well below what is expected for its size.
	Gates bool
	// Coverage requires full coverage regardless of the number of runs. Every applicable fault kind must be
	// injected, every coverage mark must be reached, and every oracle must perform at least one check.
	Coverage bool
	// MinRuns, if nonzero, stops the swarm as soon as it has run this many seeds and met its coverage goals.
	MinRuns int
	// OptionalMarks lists coverage marks that are not required because stored plans cover them.
	OptionalMarks []string
	// Dir is the directory for failures, each of which gets a subdirectory. If Dir is empty, no files are
	// written.
	Dir string
	// Histories is the directory for the histories of all runs. If it is empty, none are kept.
	Histories string
	// Timeline is the file for the timeline of the passing run with the most faults. If it is empty, or
	// Deps.Page is nil, no timeline is written.
	Timeline string
	// MaxShrunk is the maximum number of failures to shrink, at most one of each class.
	MaxShrunk int
	// ShrinkRuns and ShrinkFor limit the runs and wall-clock time spent shrinking each failure. 0 means
	// no limit. ShrinkFor also applies to each of the two attempts to reproduce a native failure.
	ShrinkRuns int
	ShrinkFor  time.Duration
}

// DefaultConfig returns a configuration with one worker for each core.
func DefaultConfig(cores int) Config {
	return Config{
		Workers: max(cores, 1), RepeatEvery: 10, Timeout: 10 * time.Minute, Gates: true,
		Dir: "sim-failures", MaxShrunk: 3, ShrinkRuns: 2000, ShrinkFor: 5 * time.Minute,
	}
}

// Options returns the checker options for each run.
func (c Config) Options() checker.Options {
	return checker.Options{Mutants: c.Mutants, DisabledOracles: c.Disabled, MaxSearchSteps: c.Steps, Timeout: c.Timeout}
}

// ErrConfig is wrapped by all errors returned from Config.Validate.
var ErrConfig = errors.New("swarm: invalid configuration")

// Validate reports every invalid field.
func (c Config) Validate() error {
	var problems []error
	reject := func(when bool, format string, args ...any) {
		if when {
			problems = append(problems, fmt.Errorf("%w: "+format, append([]any{ErrConfig}, args...)...))
		}
	}
	reject(len(c.Seeds) == 0, "no seeds")
	reject(c.Workers < 1, "%d workers", c.Workers)
	reject(c.RepeatEvery < 0, "RepeatEvery %d is negative", c.RepeatEvery)
	reject(c.TimeLimit < 0 || c.Timeout < 0 || c.ShrinkFor < 0, "a negative time")
	reject(c.MaxShrunk < 0 || c.ShrinkRuns < 0, "MaxShrunk and ShrinkRuns must not be negative")
	return errors.Join(problems...)
}

// Simulate runs and checks a plan once, like checker.Simulate. It must be safe for concurrent use.
type Simulate func(ctx context.Context, p plan.Plan, opts checker.Options) (*checker.Result, error)

// Deps are the dependencies of a swarm. Simulate and Now are required.
type Deps struct {
	Simulate Simulate
	// Exact optionally runs a plan deterministically. It is used to reproduce failures when Simulate is
	// nondeterministic.
	Exact Simulate
	// Now returns the wall-clock time.
	Now func() time.Time
	// Out receives a line for each run, and the descriptions of failures. It may be nil.
	Out io.Writer
	// Page renders a run as HTML, and Summary returns the events leading up to a failure. Both are optional.
	Page    func(w io.Writer, j *checker.Result) error
	Summary func(j *checker.Result) []string
}
