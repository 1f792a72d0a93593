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
	// NativeBinary is the path of the native simulator that runs the plans, for replay commands. It is
	// empty if they run in WebAssembly.
	NativeBinary string
}

// seedsPerTransportCycle is the number of consecutive seeds after which the choice of transports repeats.
const seedsPerTransportCycle = 16

// transportForSeed picks the transport for a seed. Most seeds skip TLS, which is slow and adds few interleavings.
func transportForSeed(seed uint64) plan.Transport {
	return cmp.Or([seedsPerTransportCycle]plan.Transport{
		0: plan.TransportAuto, 4: plan.TransportTCP, 8: plan.TransportQUIC,
	}[seed%seedsPerTransportCycle], plan.TransportPlain)
}

// Seeds with these values modulo seedsPerTransportCycle generate a federation or a degraded cluster,
// unless the PlanConfig restricts plan generation.
const federatedSeedOffset, secondFederatedSeedOffset, degradedSeedOffset = 9, 15, 13

// restrictsGeneration reports whether the limits restrict anything besides duration and transport.
func (c PlanConfig) restrictsGeneration() bool {
	rest := c.Limits
	rest.Duration, rest.Transport = 0, 0
	return !reflect.DeepEqual(rest, plan.GenerateOptions{})
}

// GeneratePlan returns the plan for a seed.
func (c PlanConfig) GeneratePlan(seed uint64) plan.Plan {
	limits := c.Limits
	if limits.Transport == 0 && c.usesAllScenes() {
		limits.Transport = transportForSeed(seed)
	}
	offset := seed % seedsPerTransportCycle
	if (offset == federatedSeedOffset || offset == secondFederatedSeedOffset) && !c.restrictsGeneration() {
		limits.Scene = plan.SceneFederation
	}
	// the scene sets its own duration
	if offset == degradedSeedOffset && !c.restrictsGeneration() && limits.Duration == 0 {
		limits.Scene = plan.SceneDegraded
	}
	limits.Capabilities = cmp.Or(limits.Capabilities, limits.Transport.Capabilities())
	return plan.Generate(seed, limits)
}

// SeedReplayCommand returns the command that replays a seed.
func (c PlanConfig) SeedReplayCommand(seed uint64) string {
	if len(c.Mutants)+len(c.DisabledOracles)+c.MaxOracleSteps > 0 || c.NativeBinary != "" || c.restrictsGeneration() {
		return fmt.Sprintf("bin/lockstep-sim run --seed %d%s", seed, c.formatFlags())
	}
	command := fmt.Sprintf("make sim SEED=%d", seed)
	if c.Limits.Transport != 0 {
		command += fmt.Sprintf(" TRANSPORT=%v", c.Limits.Transport)
	}
	if c.Limits.Duration != 0 {
		command += fmt.Sprintf(" TIME=%v", c.Limits.Duration)
	}
	return command
}

// PlanReplayCommand returns the command that runs a plan file with the same simulator, mutants and
// disabled oracles.
func (c PlanConfig) PlanReplayCommand(file string) string {
	c.Limits = plan.GenerateOptions{}
	return "bin/lockstep-sim run --plan " + file + c.formatFlags()
}

// formatFlags returns the equivalent lockstep-sim flags, each with a leading space.
func (c PlanConfig) formatFlags() string {
	var b strings.Builder
	add := func(set bool, format string, args ...any) {
		if set {
			fmt.Fprintf(&b, " --"+format, args...)
		}
	}
	add(len(c.DisabledOracles) > 0, "disable-oracles %s", strings.Join(c.DisabledOracles, ","))
	add(c.MaxOracleSteps != 0, "steps %d", c.MaxOracleSteps)
	l := c.Limits
	add(l.Transport != 0, "transport %v", l.Transport)
	add(l.Scene != 0, "scene %v", l.Scene)
	add(l.Duration != 0, "time %v", l.Duration)
	add(len(l.FaultKinds) > 0, "kinds %s", strings.ReplaceAll(strings.Join(l.FaultKinds, ","), " ", `\ `)) // escape spaces for the shell
	add(l.NoFaults, "calm")
	add(l.MaxClients != 0, "clients %d", l.MaxClients)
	add(l.MaxOpsPerSecond != 0, "rate %d", l.MaxOpsPerSecond)
	add(len(c.Mutants) > 0, "with-mutant %s", strings.Join(c.Mutants, ","))
	add(c.NativeBinary != "", "native %s", c.NativeBinary)
	return b.String()
}
