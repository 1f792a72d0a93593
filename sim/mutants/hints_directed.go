package mutants

import (
	_ "embed" // for the plans below
	"fmt"

	"lockstep/chaos/plan"
)

// directedHints lists the mutants that show only in a small directed plan, which replaces the drawn
// one.
var directedHints = map[string]hint{
	"grant-renews-session":           {adjust: directed("unheard")},
	"wiped-node-rejoins":             {adjust: directed("wiped")},
	"foreign-node-accepted":          {adjust: directed("restored")},
	"old-disk-accepted":              {adjust: directed("wiped")},
	"epoch-reuses-tokens":            {adjust: directed("restored")},
	"epoch-frees-locks":              {adjust: directed("restored")},
	"quorum-check-joined-late":       {adjust: directed("answers")},
	"old-snapshot-installed":         {adjust: directed("overtaken")},
	"decision-of-old-term":           {adjust: directed("silences")},
	"last-read-index-reused":         {adjust: directed("returns")},
	"relay-skips-secret":             {adjust: directed("thefts")},
	"cancellation-names-other-grant": {adjust: directed("withdrawn")},
	"longer-ttl-ignored":             {adjust: directed("lengthened")},
	"listing-before-snapshot":        {adjust: directed("quiet")},
	"shorter-ttl-too-late":           {adjust: directed("shortened")},
	"later-term-is-yes":              {adjust: directed("overdue")},
	"non-voters-counted":             {adjust: directed("nonvoters")},
	"read-index-too-early":           {adjust: all(directed("arrivals"), usualLatency)},
	"stamp-of-old-term":              {adjust: directed("belated")},
	"lock-delay-not-inherited":       {adjust: directed("closed")},
	"answers-acknowledged-unseen":    {adjust: replaced(overtaking)},
	"validity-from-answer":           {adjust: replaced(lateAnswers)},
}

func usualLatency(p *plan.Plan) { p.Settings.Latency = plan.DefaultSettings().Latency }

// directed replaces the drawn plan by a directed plan, except for the seed.
func directed(name string) func(*plan.Plan) {
	return func(p *plan.Plan) {
		seed := p.Seed
		*p = plan.Directed(name)
		p.Seed = seed
	}
}

// These plans serve one mutant each. Random runs never draw them.
var (
	//go:embed plans/overtaking.plan
	overtaking string
	//go:embed plans/late-answers.plan
	lateAnswers string
)

// replaced replaces the drawn plan by the one in a text, except for the seed.
func replaced(text string) func(*plan.Plan) {
	return func(p *plan.Plan) {
		own, err := plan.Parse(text)
		if err != nil {
			panic(fmt.Sprintf("mutants: a hint is no plan: %v", err))
		}
		own.Seed = p.Seed
		*p = own
	}
}
