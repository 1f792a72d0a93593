package main

import (
	"context"
	"io"
	"os/signal"
	"runtime"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"lockstep/cmd/internal/cmdline"
	"lockstep/cmd/internal/render"
	"lockstep/cmd/internal/version"
)

type app struct {
	stdout, stderr io.Writer

	wasmPath, cacheDir, nativeBinaryPath string
	workerCount                          int
	// useMutantBinaries makes findBinary look in the mutants subdirectory, which holds the builds that
	// include mutants.
	useMutantBinaries bool
	// showDetails adds fault, oracle and coverage statistics to the swarm summary.
	showDetails bool
}

// runCommandLine executes the command line and returns the exit code. The first interrupt stops the runs and
// prints partial results. A second interrupt exits immediately.
func runCommandLine(args []string, stdout, stderr io.Writer) int {
	a := &app{stdout: stdout, stderr: stderr}
	root := a.rootCommand()
	root.SetArgs(args)
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	context.AfterFunc(ctx, stop)
	return reportError(stderr, root.ExecuteContext(ctx))
}

func (a *app) rootCommand() *cobra.Command {
	root := &cobra.Command{
		Use:   "lockstep-sim",
		Short: "Simulate whole clusters under faults and check their histories",
		Long: `lockstep-sim runs the real node and client code on a simulated network, disks and clocks, and
injects faults. Independent checkers, called oracles, verify each run.

The same build and seed always give the same run. WebAssembly runs, the default, replay on any
machine. Native runs (--native, hunt) are faster, and replay on the same kind of CPU.

  demo      plant a bug, catch it, and shrink the failure
  swarm     run many seeds and summarize them
  hunt      run new seeds for a given time and turn each failure into a regression plan
  run       run one seed or one plan
  shrink    reduce a failing plan to the smallest one that still fails
  check     check and visualize a saved history
  plans     run stored plans, or check the coverage marks that they claim
  mutants   check that the oracles catch every mutant
  chaos     run a plan on real processes

The last line of a run is seed=N digest=HEX verdict=WORD. For a swarm, use -o json.

Exit codes:
  0    no problems found
  1    other error
  10   safety violation
  11   liveness violation
  12   Lockstep or the simulator crashed
  13   nondeterministic run
  14   not enough activity to check
  15   inconclusive
  64   usage error
  66   file or WebAssembly guest not found
  130  interrupted before a problem was found`,
		Example: `  lockstep-sim swarm --seeds 20
  lockstep-sim run --seed 7
  lockstep-sim run --plan sim-failures/seed-7/shrunk.plan --history run.jsonl
  lockstep-sim check run.jsonl --page run.html`,
	}
	cmdline.ConfigureRootCommand(root, a.stdout, a.stderr)
	root.PersistentPreRun = func(cmd *cobra.Command, _ []string) { a.useMutantBinaries = cmd.Flags().Changed("with-mutant") }
	flags := root.PersistentFlags()
	flags.StringVar(&a.wasmPath, "guest", "", "path to the WebAssembly guest (default $LOCKSTEP_GUEST, or guest.wasm next to this binary)")
	flags.StringVar(&a.cacheDir, "cache", "", "directory for compiled guests (default $LOCKSTEP_SIM_CACHE, or the user's cache directory)")
	flags.StringVar(&a.nativeBinaryPath, "native", "",
		"path to a native simulator (built by make native), which is faster than the guest but orders events differently")
	flags.IntVar(&a.workerCount, "workers", runtime.NumCPU(), "how many runs to execute in parallel, each on one core")
	root.AddCommand(a.demoCommand(), a.swarmCommand(), a.bugHuntCommand(), a.runSubcommand(),
		a.generateCommand(), a.shrinkCommand(), a.checkCommand(), a.plansCommand(),
		a.mutantsCommand(), a.benchCommand(), a.faultKindsCommand(), a.coverageMarksCommand())
	root.AddCommand(a.chaosCommands()...)
	version.AddToCommand(root, "Prints the lockstep-sim version and the Go version it was built with.", rejectArguments)
	cmdline.DisableOctalIntegers(root)
	return root
}

func rejectArguments(cmd *cobra.Command, args []string) error {
	if len(args) > 0 {
		return usageErrorf("%s: unexpected argument %q; see %s --help", cmd.CommandPath(), args[0], cmd.CommandPath())
	}
	return nil
}

func checkMutuallyExclusive(cmd *cobra.Command, flags ...string) error {
	var set []string
	for _, f := range flags {
		if cmd.Flags().Changed(f) {
			set = append(set, "--"+f)
		}
	}
	if len(set) > 1 {
		return usageErrorf("%s: choose one of %s", cmd.CommandPath(), strings.Join(set, " and "))
	}
	return nil
}

// progressWriter returns the writer for progress messages: stdout for table output, or stderr for JSON and YAML.
func (a *app) progressWriter(f *render.Format) io.Writer {
	if *f == render.FormatTable {
		return a.stdout
	}
	return a.stderr
}

// printResult prints a result to standard output as JSON or YAML. For table output, it calls text instead.
func (a *app) printResult(f *render.Format, result any, text func(io.Writer) error) error {
	if *f != render.FormatTable {
		return render.EncodeDocument(a.stdout, *f, result)
	}
	return text(a.stdout)
}
