package swarm

import (
	"cmp"
	"fmt"
	"reflect"
	"strings"

	"lockstep/chaos/plan"
)

// PlanConfig specifies how to generate a plan from a seed and which mutants to enable. The zero value uses
// the defaults.
type PlanConfig struct {
	// Limits constrains plan generation. GeneratePlan fills in the capabilities based on the transport.
	// If Limits specifies neither a transport nor a particular scene, the transport is derived from the
	// seed.
	Limits plan.GenerateOptions
	// Mutants lists the mutants to enable.
	Mutants, DisabledOracles []string
	// MaxOracleSteps is the maximum number of steps in each oracle search. 0 selects the default.
	MaxOracleSteps int
}

// seedsPerTransportCycle is the number of consecutive seeds after which the choice of transports repeats.
const seedsPerTransportCycle = 16

// transportForSeed picks the transport for a seed. Most seeds skip TLS, which is slow and adds few interleavings.
func transportForSeed(seed uint64) plan.Transport {
	return cmp.Or([seedsPerTransportCycle]plan.Transport{0: plan.TransportAuto, 4: plan.TransportTCP, 8: plan.TransportQUIC}[seed%seedsPerTransportCycle], plan.TransportPlain)
}

// Seeds with these values modulo seedsPerTransportCycle generate a federation or a degraded cluster,
// unless the PlanConfig restricts plan generation.
const federatedSeedOffset, degradedSeedOffset = 9, 13

// restrictsGeneration reports whether the limits restrict anything besides duration and transport.
func (r PlanConfig) restrictsGeneration() bool {
	rest := r.Limits
	rest.Duration, rest.Transport = 0, 0
	return !reflect.DeepEqual(rest, plan.GenerateOptions{})
}

// GeneratePlan returns the plan for a seed.
func (r PlanConfig) GeneratePlan(seed uint64) plan.Plan {
	limits := r.Limits
	if limits.Transport == 0 && r.usesAllScenes() {
		limits.Transport = transportForSeed(seed)
	}
	if seed%seedsPerTransportCycle == federatedSeedOffset && !r.restrictsGeneration() {
		limits.Scene = plan.SceneFederation
	}
	if seed%seedsPerTransportCycle == degradedSeedOffset && !r.restrictsGeneration() && limits.Duration == 0 { // the scene sets its own duration
		limits.Scene = plan.SceneDegraded
	}
	limits.Capabilities = cmp.Or(limits.Capabilities, limits.Transport.Capabilities())
	return plan.Generate(seed, limits)
}

// SeedReplayCommand returns the command that replays a seed.
func (r PlanConfig) SeedReplayCommand(seed uint64) string {
	if len(r.Mutants)+len(r.DisabledOracles)+r.MaxOracleSteps > 0 || r.restrictsGeneration() {
		return fmt.Sprintf("bin/lockstep-sim run --seed %d%s", seed, r.formatFlags())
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

// PlanReplayCommand returns the command that runs a plan file with the same mutants and disabled
// oracles.
func (r PlanConfig) PlanReplayCommand(file string) string {
	return "bin/lockstep-sim run --plan " + file + PlanConfig{Mutants: r.Mutants, DisabledOracles: r.DisabledOracles, MaxOracleSteps: r.MaxOracleSteps}.formatFlags()
}

// formatFlags returns the equivalent lockstep-sim flags, each with a leading space.
func (r PlanConfig) formatFlags() string {
	var b strings.Builder
	add := func(set bool, format string, args ...any) {
		if set {
			fmt.Fprintf(&b, " --"+format, args...)
		}
	}
	add(len(r.DisabledOracles) > 0, "disable-oracles %s", strings.Join(r.DisabledOracles, ","))
	add(r.MaxOracleSteps != 0, "steps %d", r.MaxOracleSteps)
	l := r.Limits
	add(l.Transport != 0, "transport %v", l.Transport)
	add(l.Scene != 0, "scene %v", l.Scene)
	add(l.Duration != 0, "time %v", l.Duration)
	add(len(l.FaultKinds) > 0, "kinds %s", strings.ReplaceAll(strings.Join(l.FaultKinds, ","), " ", `\ `)) // escape spaces for the shell
	add(l.NoFaults, "calm")
	add(l.MaxClients != 0, "clients %d", l.MaxClients)
	add(l.MaxOpsPerSecond != 0, "rate %d", l.MaxOpsPerSecond)
	add(len(r.Mutants) > 0, "with-mutant %s", strings.Join(r.Mutants, ","))
	return b.String()
}
