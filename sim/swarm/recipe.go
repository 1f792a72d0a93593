package swarm

import (
	"cmp"
	"fmt"
	"reflect"
	"strings"

	"lockstep/chaos/plan"
)

// Recipe specifies how to generate a plan from a seed and which mutants to enable. The zero value uses
// the defaults.
type Recipe struct {
	// Limits constrains plan generation. Generate fills in Limits.Can based on the transport. If Limits
	// specifies neither a transport nor a particular scene, the transport is derived from the seed.
	Limits plan.Limits
	// Mutants lists the mutants to enable. Disabled lists the oracles to skip.
	Mutants, Disabled []string
	// Steps is the maximum number of steps in each oracle search. 0 selects the default.
	Steps int
}

// transportCycle is the number of consecutive seeds after which the choice of transports repeats.
const transportCycle = 16

// transportOf picks the transport for a seed. Most seeds skip TLS, which is slow and adds few interleavings.
func transportOf(seed uint64) plan.Transport {
	return cmp.Or([transportCycle]plan.Transport{0: plan.Auto, 4: plan.TCP, 8: plan.QUIC}[seed%transportCycle], plan.Plain)
}

// Seeds with these values modulo transportCycle generate a federation or a degraded cluster, unless
// the recipe restricts plan generation.
const federatedSeed, degradedSeed = 9, 13

// narrows reports whether the recipe restricts anything besides duration and transport.
func (r Recipe) narrows() bool {
	plain := r.Limits
	plain.Duration, plain.Transport = 0, 0
	return !reflect.DeepEqual(plain, plan.Limits{})
}

// Generate returns the plan for a seed.
func (r Recipe) Generate(seed uint64) plan.Plan {
	limits := r.Limits
	if limits.Transport == 0 && r.mixed() {
		limits.Transport = transportOf(seed)
	}
	if seed%transportCycle == federatedSeed && !r.narrows() {
		limits.Scene = plan.SceneFederation
	}
	if seed%transportCycle == degradedSeed && !r.narrows() && limits.Duration == 0 { // the scene sets its own duration
		limits.Scene = plan.SceneDegraded
	}
	limits.Can = cmp.Or(limits.Can, limits.Transport.Can())
	return plan.Generate(seed, limits)
}

// Command returns the command that replays a seed of the recipe.
func (r Recipe) Command(seed uint64) string {
	if len(r.Mutants)+len(r.Disabled)+r.Steps > 0 || r.narrows() {
		return fmt.Sprintf("bin/lockstep-sim run --seed %d%s", seed, r.flags())
	}
	command := fmt.Sprintf("make sim SEED=%d", seed)
	if r.Limits.Transport != 0 {
		command += fmt.Sprintf(" TRANSPORT=%v", r.Limits.Transport)
	}
	if r.Limits.Duration != 0 {
		command += fmt.Sprintf(" TIME=%v", r.Limits.Duration)
	}
	return command
}

// CommandOf returns the command that runs a plan file with the recipe's mutants and disabled oracles.
func (r Recipe) CommandOf(file string) string {
	return "bin/lockstep-sim run --plan " + file + Recipe{Mutants: r.Mutants, Disabled: r.Disabled, Steps: r.Steps}.flags()
}

// flags formats the recipe as lockstep-sim flags, each with a leading space.
func (r Recipe) flags() string {
	var b strings.Builder
	add := func(set bool, format string, args ...any) {
		if set {
			fmt.Fprintf(&b, " --"+format, args...)
		}
	}
	add(len(r.Disabled) > 0, "disable-oracles %s", strings.Join(r.Disabled, ","))
	add(r.Steps != 0, "steps %d", r.Steps)
	l := r.Limits
	add(l.Transport != 0, "transport %v", l.Transport)
	add(l.Scene != 0, "scene %v", l.Scene)
	add(l.Duration != 0, "time %v", l.Duration)
	add(len(l.Kinds) > 0, "kinds %s", strings.ReplaceAll(strings.Join(l.Kinds, ","), " ", `\ `)) // escape spaces for the shell
	add(l.Calm, "calm")
	add(l.MaxClients != 0, "clients %d", l.MaxClients)
	add(l.MaxRate != 0, "rate %d", l.MaxRate)
	add(len(r.Mutants) > 0, "with-mutant %s", strings.Join(r.Mutants, ","))
	return b.String()
}
