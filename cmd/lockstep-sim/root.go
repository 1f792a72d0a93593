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

// app holds the global flags and the output streams of all commands.
type app struct {
	stdout, stderr io.Writer

	guest, cache, native string
	workers              int
	// needsMutants selects the builds in the mutants directory by default.
	needsMutants bool
	// details adds tables to the summary of a swarm.
	details bool
}

// run executes the command line and returns the exit code. The first interrupt stops the runs, and
// the command reports the results so far. The second interrupt ends the program.
func run(args []string, stdout, stderr io.Writer) int {
	a := &app{stdout: stdout, stderr: stderr}
	root := a.root()
	root.SetArgs(args)
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	context.AfterFunc(ctx, stop)
	return report(stderr, root.ExecuteContext(ctx))
}

func (a *app) root() *cobra.Command {
	root := &cobra.Command{
		Use:   "lockstep-sim",
		Short: "Simulate whole clusters under faults and check their histories",
		Long: `lockstep-sim runs the real node and client code on a simulated network, disks and clocks, and
injects faults. Independent checkers, called oracles, verify each run.

Only WebAssembly runs, the default, replay exactly: the same build and seed give the same run on
any machine. Native runs (--native, hunt) are faster, but goroutine scheduling varies.

  swarm     run many seeds and summarize them
  hunt      run new seeds for a given time and turn each failure into a regression plan
  run       run one seed or one plan
  shrink    reduce a failing plan to the smallest one that still fails
  check     check a stored history and draw it
  plans     run stored plans, or check the coverage marks that they claim
  mutants   check that the oracles catch every mutant
  mutation  measure how many mechanical changes of the code the simulator and the tests notice
  chaos     run a plan on real processes

The last line of a run is seed=N digest=HEX verdict=WORD. For a swarm, use -o json.

Exit codes: 0 no problem found; 10 safety violated; 11 liveness violated; 12 the program or
the simulation crashed; 13 a run was not deterministic; 14 too little happened to judge; 15 an
oracle could not decide; 64 wrong usage; 66 a file or the guest program is missing; 130
interrupted before a problem was found; 1 any other error.`,
		Example: `  lockstep-sim swarm --seeds 20
  lockstep-sim run --seed 7
  lockstep-sim run --plan sim-failures/seed-7/shrunk.plan --history run.jsonl
  lockstep-sim check run.jsonl --page run.html`,
	}
	cmdline.ConfigureRoot(root, a.stdout, a.stderr)
	root.PersistentPreRun = func(cmd *cobra.Command, _ []string) { a.needsMutants = cmd.Flags().Changed("with-mutant") }
	flags := root.PersistentFlags()
	flags.StringVar(&a.guest, "guest", "", "the guest, the program to simulate (default $LOCKSTEP_GUEST, else guest.wasm beside this program)")
	flags.StringVar(&a.cache, "cache", "", "directory for compiled guests (default $LOCKSTEP_SIM_CACHE, else the user's cache directory)")
	flags.StringVar(&a.native, "native", "",
		"run this native program instead of the guest: much faster, but not repeatable (make native builds it)")
	flags.IntVar(&a.workers, "workers", runtime.NumCPU(), "how many runs to execute in parallel, each on one core")
	root.AddCommand(a.swarmCommand(), a.huntCommand(), a.runCommand(),
		a.generateCommand(), a.shrinkCommand(), a.checkCommand(), a.plansCommand(),
		a.mutantsCommand(), a.mutationCommand(), a.benchCommand(), a.kindsCommand(), a.marksCommand())
	root.AddCommand(a.chaosCommands()...)
	version.AddTo(root, "Prints the version of this program and of the Go release that compiled it.", noArguments)
	return root
}

// noArguments reports any argument as an error.
func noArguments(cmd *cobra.Command, args []string) error {
	if len(args) > 0 {
		return usage("%s: unexpected argument %q: %s --help explains the flags", cmd.CommandPath(), args[0], cmd.CommandPath())
	}
	return nil
}

// chooseOne returns an error if more than one of the flags is set.
func chooseOne(cmd *cobra.Command, flags ...string) error {
	var set []string
	for _, f := range flags {
		if cmd.Flags().Changed(f) {
			set = append(set, "--"+f)
		}
	}
	if len(set) > 1 {
		return usage("%s: choose one of %s", cmd.CommandPath(), strings.Join(set, " and "))
	}
	return nil
}

// progress returns the writer for progress messages: standard output beside a table, standard error
// beside JSON or YAML.
func (a *app) progress(f *render.Format) io.Writer {
	if *f == render.Table {
		return a.stdout
	}
	return a.stderr
}

// show prints a result to standard output: as JSON or YAML, or by calling text.
func (a *app) show(f *render.Format, result any, text func(io.Writer) error) error {
	if *f != render.Table {
		return render.Document(a.stdout, *f, result)
	}
	return text(a.stdout)
}
