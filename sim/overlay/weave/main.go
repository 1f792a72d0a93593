// Command weave prepares a simulator build. It must run in the project's root. It writes modified
// copies of source files and overlay.json to --out, for `go build -tags probes -overlay`.
package main

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"

	"lockstep/sim/mutants/catalog"
	"lockstep/sim/overlay"
)

func main() {
	out := flag.String("out", "bin/overlay", "directory for the changed files and overlay.json")
	goroot := flag.String("runtime", "", "GOROOT of the runtime to make deterministic (native simulator only)")
	moduleCache := flag.String("module-cache", "", "GOMODCACHE, to detect a --runtime that cannot be patched")
	mutants := flag.Bool("mutants", false, "also apply the mutant patches")
	operator := flag.Bool("operator-mutants", false, "also apply the mutant patches of the careless-operator test")
	flag.Parse()
	var selected []catalog.Mutant
	if *mutants {
		selected = catalog.All()
	}
	if *operator {
		selected = append(selected, catalog.OperatorMutants()...)
	}
	if err := run(*out, *goroot, *moduleCache, selected); err != nil {
		fmt.Fprintln(os.Stderr, "weave:", err)
		os.Exit(1)
	}
}

func run(out, goroot, moduleCache string, mutants []catalog.Mutant) error {
	root, err := os.Getwd()
	if err != nil {
		return err
	}
	out, err = filepath.Abs(out)
	if err != nil {
		return err
	}
	if err := os.RemoveAll(out); err != nil {
		return err
	}
	if err := os.MkdirAll(out, 0o755); err != nil {
		return err
	}
	o := overlay.New()
	if len(mutants) > 0 {
		o, err = catalog.Weave(root, out, mutants)
		if err != nil {
			return err
		}
	}
	if err := o.Instrument(root, out); err != nil {
		return err
	}
	if goroot != "" {
		if err := o.PatchRuntime(goroot, moduleCache, out); err != nil {
			return err
		}
	}
	return o.Write(filepath.Join(out, "overlay.json"))
}
