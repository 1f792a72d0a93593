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
	PlanConfig
	// Seeds lists the seeds to run, in order. It must not be empty.
	Seeds []uint64
	// BalanceCoverage allows each seed to be replaced by a nearby seed that improves coverage. See SeedBalancer.
	BalanceCoverage bool
	// Workers is the number of concurrent runs, each on its own core. It must be at least 1.
	Workers int
	// RerunEveryNthSeed reruns every nth seed to check determinism. 0 disables this. Failed runs are repeated
	// regardless.
	RerunEveryNthSeed int
	// TimeLimit stops the swarm from starting new runs after this much wall-clock time. 0 means no limit.
	TimeLimit time.Duration
	// RunTimeout limits each run's wall-clock time. 0 means no limit. The default is generous, to avoid
	// spurious failures on busy machines.
	RunTimeout time.Duration
	// BriefOutput limits the output to failures and a progress line every minute.
	BriefOutput bool
	// RequireMinCoverage fails the swarm if coverage is well below what is expected for its size.
	RequireMinCoverage bool
	// RequireFullCoverage requires full coverage regardless of the number of runs. Every applicable
	// fault kind must be injected, every coverage mark must be reached, and every oracle must
	// perform at least one check.
	RequireFullCoverage bool
	// MinRuns, if nonzero, stops the swarm as soon as it has run this many seeds and met its coverage goals.
	MinRuns int
	// OptionalMarks lists coverage marks that are not required because stored plans cover them.
	OptionalMarks []string
	// FailureDir gets a subdirectory for each failure. If it is empty, no files are written.
	FailureDir string
	// HistoryDir is the directory for the histories of all runs. If it is empty, none are kept.
	HistoryDir string
	// TimelineFile is the file for the timeline of the passing run with the most faults. If it is empty, or
	// Deps.RenderTimeline is nil, no timeline is written.
	TimelineFile string
	// MaxFailuresToShrink is the maximum number of failures to shrink, at most one of each class.
	MaxFailuresToShrink int
	// MaxShrinkRuns and ShrinkTimeout limit the runs and wall-clock time spent shrinking each failure. 0 means
	// no limit. ShrinkTimeout also applies to the attempt to reproduce a native failure in WebAssembly.
	MaxShrinkRuns int
	ShrinkTimeout time.Duration
}

// DefaultConfig returns a configuration with one worker for each core.
func DefaultConfig(cores int) Config {
	return Config{
		Workers: max(cores, 1), RerunEveryNthSeed: 10, RunTimeout: 10 * time.Minute, RequireMinCoverage: true,
		FailureDir: "sim-failures", MaxFailuresToShrink: 3, MaxShrinkRuns: 2000, ShrinkTimeout: 5 * time.Minute,
	}
}

// CheckerOptions returns the checker options for each run.
func (c Config) CheckerOptions() checker.Options {
	return checker.Options{Mutants: c.Mutants, DisabledOracles: c.DisabledOracles, MaxSearchSteps: c.MaxOracleSteps, Timeout: c.RunTimeout}
}

// ErrInvalidConfig is wrapped by all errors returned from Config.Validate.
var ErrInvalidConfig = errors.New("swarm: invalid configuration")

// Validate reports every invalid field.
func (c Config) Validate() error {
	var problems []error
	reject := func(isInvalid bool, format string, args ...any) {
		if isInvalid {
			problems = append(problems, fmt.Errorf("%w: "+format, append([]any{ErrInvalidConfig}, args...)...))
		}
	}
	reject(len(c.Seeds) == 0, "no seeds")
	reject(c.Workers < 1, "%d workers", c.Workers)
	reject(c.RerunEveryNthSeed < 0, "RerunEveryNthSeed %d is negative", c.RerunEveryNthSeed)
	reject(c.TimeLimit < 0 || c.RunTimeout < 0 || c.ShrinkTimeout < 0, "a negative time")
	reject(c.MaxFailuresToShrink < 0 || c.MaxShrinkRuns < 0, "MaxFailuresToShrink and MaxShrinkRuns must not be negative")
	return errors.Join(problems...)
}

// SimulateFunc runs and checks a plan once, like checker.Simulate. It must be safe for concurrent use.
type SimulateFunc func(ctx context.Context, p plan.Plan, opts checker.Options) (*checker.Result, error)

// Deps are the dependencies of a swarm. Simulate and Now are required.
type Deps struct {
	Simulate SimulateFunc
	// SimulateInWasm is optional. If Simulate is native, it is used to reproduce failures in WebAssembly.
	SimulateInWasm SimulateFunc
	// Now returns the wall-clock time.
	Now func() time.Time
	// Out receives a line for each run, and the descriptions of failures. It may be nil.
	Out io.Writer
	// RenderTimeline renders a run as HTML, and SummarizeFailure returns the events leading up to a
	// failure. Both are optional.
	RenderTimeline   func(w io.Writer, res *checker.Result) error
	SummarizeFailure func(res *checker.Result) []string
}
