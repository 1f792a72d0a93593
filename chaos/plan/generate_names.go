package plan

import (
	"math/rand/v2"
	"strings"
	"time"

	"lockstep/chaos/random"
)

// lookalikePath returns a sibling path that a naive string comparison could mistake for path or one of its
// descendants. The characters '!', '%', '-' and '.' sort before '/', and '0' sorts immediately after it.
func lookalikePath(r *rand.Rand, path string) string {
	if last := strings.LastIndexByte(path, '/'); random.OneIn(r, 8) && strings.ToUpper(path[last:]) != path[last:] {
		return path[:last] + strings.ToUpper(path[last:])
	}
	return path + random.Pick(r, "-b", ".b", ".", "!", "%2Fb", "0", "0", "b", "*", "é")
}

// addLookalikePathWorkers adds workers that lock and write to paths resembling the plan's locks, keys, namespaces
// and watch prefixes. ACL rules and range moves use the same paths.
func (g *generator) addLookalikePathWorkers(r *rand.Rand) {
	opts, paths := g.opts, g.pathsUsedBySteps()
	if opts.Scene == SceneFederation {
		opts.Scene = SceneMixed
	}
	// With a low lock limit, these workers would starve the rest of the workload.
	if !opts.allowsExtraWorkers() || len(paths) == 0 || g.plan.Settings.MaxLocks < 32 || random.OneIn(r, 2) {
		return
	}
	for i := range 2 {
		w := Worker{Client: random.Pick(r, g.plan.Clients()...), Name: numberedName("w", 241+i)}
		for range 6 {
			a := withDefaults(new(Acquire))
			path := random.Pick(r, paths...)
			a.Path = lookalikePath(r, random.Pick(r, path, NamespaceOf(path)))
			a.MaxWait, a.HoldFor = time.Second, logUniformTime(r, 100*time.Millisecond, time.Second)
			maybeSet(r, 2, &a.ValueKind, ValueEphemeral)
			if g.plan.Settings.Federated() {
				a.API = APIClientAcquire
				maybeSet(r, 2, &a.ValueKind, ValuePersistent) // range moves only copy values that outlive their grant
			}
			w.Steps = append(w.Steps, Step{ThinkTime: 100 * time.Millisecond, Action: a})
		}
		g.plan.Workers = append(g.plan.Workers, w)
	}
}

// pathsUsedBySteps returns every path used in the plan's steps, including duplicates.
func (g *generator) pathsUsedBySteps() (paths []string) {
	for _, a := range ActionsOfType[Action](g.plan) {
		for _, f := range a.fields() {
			if (f.Name == "path" || f.Name == "prefix") && len(f.Text()) > len("/") {
				paths = append(paths, f.Text())
			}
		}
	}
	return paths
}
