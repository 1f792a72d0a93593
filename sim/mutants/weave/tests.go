package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"

	"golang.org/x/sync/errgroup"

	"lockstep/internal/probe"
	"lockstep/sim/mutants/catalog"
)

// runTests runs the tests that mutants name, each once without any mutant and once with each of its mutants. The latter runs must
// fail. The tests of a package are compiled once. Several goroutines write to out at once, a line each.
func runTests(overlay string, out *os.File) error {
	of := map[string][]catalog.Mutant{} // by package
	for _, m := range catalog.All() {
		if pkg, _, names := strings.Cut(m.Test, " "); names {
			of[pkg] = append(of[pkg], m)
		}
	}
	if len(of) == 0 {
		return errors.New("no mutant names a test")
	}
	dir, err := os.MkdirTemp("", "lockstep-mutants-*")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	var checking errgroup.Group
	checking.SetLimit(runtime.GOMAXPROCS(0))
	for pkg, mutants := range of {
		checking.Go(func() error {
			p := tests{pkg: pkg, binary: filepath.Join(dir, strings.ReplaceAll(pkg, "/", "-"))}
			text, err := exec.Command("go", "test", "-c", "-vet=off", "-tags=probes", "-overlay", overlay, "-o", p.binary, pkg).CombinedOutput()
			if err != nil {
				return fmt.Errorf("%s: %w:\n%s", pkg, err, text)
			}
			return p.check(mutants, out)
		})
	}
	return checking.Wait()
}

// tests are those of a package of this module, compiled with all mutants.
type tests struct{ pkg, binary string }

func (p tests) check(mutants []catalog.Mutant, out *os.File) error {
	sound := map[string]bool{}
	for _, m := range mutants {
		_, test, _ := strings.Cut(m.Test, " ")
		if !sound[test] {
			if text, failed := p.run(test, ""); failed || !strings.Contains(text, "--- PASS: "+test) {
				return fmt.Errorf("%s does not pass without any mutant:\n%s", m.Test, text)
			}
			sound[test] = true
		}
		if text, failed := p.run(test, m.Name); !failed || !strings.Contains(text, "--- FAIL: "+test) {
			return fmt.Errorf("%s does not catch the mutant %s (%s):\n%s", m.Test, m.Name, m.Does, text)
		}
		fmt.Fprintf(out, "%s: caught by %s\n", m.Name, m.Test)
	}
	return nil
}

func (p tests) run(test, mutant string) (output string, failed bool) {
	cmd := exec.Command(p.binary, "-test.v", "-test.timeout", "10m", "-test.run", "^"+test+"$")
	_, folder, _ := strings.Cut(p.pkg, "/")
	cmd.Dir = filepath.FromSlash(folder)
	cmd.Env = append(os.Environ(), probe.Variable+"="+mutant)
	text, err := cmd.CombinedOutput()
	return string(text), err != nil
}
