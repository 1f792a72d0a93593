package mutants

import (
	"lockstep/chaos/plan"
)

// hint restricts the plans for a mutant to those in which it can take effect.
type hint struct {
	limits plan.Limits
	// adjust, if not nil, changes the plan after it was drawn.
	adjust func(p *plan.Plan)
}

// kinds restricts the draw to the faults that a mutant needs.
func kinds(names ...string) plan.Limits { return plan.Limits{Kinds: names} }

// hints lists the mutants that seldom take effect in unrestricted runs.
var hints = map[string]hint{
	"retry-counts-again":          {limits: kinds("client-flap", "drop-connections", "reset-streams")},
	"silence-forgotten":           {limits: plan.Limits{Calm: true}, adjust: shortLeaderships},
	"lock-delays-end-with-leader": {limits: kinds("transfers", "crash-leader", "client-crash"), adjust: all(hot, delayed)},
	"no-clock-rate-margin":        {limits: plan.Limits{Scene: plan.SceneRatesAtBound}},
	"hold-by-wall-clock":          {limits: kinds("client-wall-back", "client-cut-off"), adjust: all(hot, held)},
	"validity-by-wall-clock":      {limits: plan.Limits{Kinds: []string{"jitter"}, MostClients: 2}, adjust: all(hot, setBackWhenCutOff)},
	"valid-until-told":            {limits: kinds("client-cut-off", "client-pause", "zombie"), adjust: hot},
	"release-not-retried":         {limits: kinds("transfers", "crash-leader", "pause-leader"), adjust: hot},
	"unknown-outcome-is-refusal":  {limits: kinds("jitter"), adjust: all(hot, deafLeaders)},
	"answers-lost-with-leader":    {limits: kinds("crash-leader", "transfers"), adjust: hot},
	"next-waiter-not-granted":     {limits: kinds("client-crash", "clients-crash"), adjust: all(readersAndWriters, littleWork)},
	"log-clock-by-wall-clock":     {limits: kinds("node-wall-back", "node-wall-forward", "wall-chaos"), adjust: held},
	"snapshot-renamed-unsynced":   {limits: kinds("power-cut", "torn-writes", "snapshot")},
	"log-not-synced":              {limits: kinds("power-cut", "lost-writes", "crash-majority")},
	"read-without-quorum-check":   {limits: kinds("jitter"), adjust: all(hot, validating, reading(0), frozenLeaders)},
	"read-before-applied":         {limits: kinds("slow-link", "slow-disk"), adjust: reading(plan.Forever)},
	"leader-before-commit":        {limits: kinds("crash-leader", "slow-disk"), adjust: reading(0)},

	"unacknowledged-answer-dropped":  {limits: kinds("reset-streams"), adjust: all(shared, flapping)},
	"readers-ignore-lock-delay":      {limits: kinds("client-crash", "clients-crash"), adjust: all(readersAndWriters, delayed)},
	"takeover-wait-not-restarted":    {limits: kinds("usurp", "usurp-frozen", "transfers"), adjust: hot},
	"hold-end-without-lock-delay":    {limits: kinds("client-crash"), adjust: all(readersAndWriters, delayed, held)},
	"late-request-executed":          {limits: kinds("client-flap", "slow-client", "slow-way"), adjust: all(hot, impatient)},
	"old-incarnation-accepted":       {limits: kinds("usurp", "usurp-frozen", "hand-over"), adjust: busy},
	"no-ticks":                       {limits: plan.Limits{Calm: true, MostClients: 2}, adjust: all(hot, held)},
	"log-clock-from-last-leadership": {limits: kinds("transfers", "shape=isolate-leader"), adjust: held},
	"uncertain-entry-reported-lost":  {limits: kinds("jitter"), adjust: all(hot, impatient, deafLeaders)},
	"staleness-from-answer":          {limits: kinds("slow-link", "slow-way", "jitter"), adjust: reading(stale)},
	"staleness-by-wall-clock":        {limits: kinds("node-wall-back", "wall-chaos"), adjust: reading(stale)},
	"follower-answers-heartbeats":    {limits: kinds("client-without-leader", "client-cut-off"), adjust: hot},
	"release-ends-validity-late":     {limits: kinds("slow-client", "slow-way"), adjust: hot},
	"hold-from-answer":               {limits: kinds("slow-client", "client-cut-off"), adjust: all(hot, held)},
	"validity-without-suspend":       {limits: kinds("client-suspend"), adjust: hot},
	"sequence-reused":                {limits: kinds("client-flap", "drop-connections", "slow-client"), adjust: all(hot, impatient)},
	"guard-accepts-floor":            {limits: kinds("zombie", "client-pause"), adjust: hot},
	"watch-not-resumed":              {limits: plan.Limits{Habits: []string{"watcher"}, Kinds: []string{"client-flap", "drop-connections"}}},
	"try-refused-from-memory":        {limits: plan.Limits{Calm: true}, adjust: trying},
	"removed-node-accepted":          {limits: kinds("stolen-key")},
	"audit-repeats-after-restart":    {limits: kinds("crash")},
	"audit-hides-gap":                {adjust: directed("installed")},
	"leader-yields-after-snapshot":   {limits: plan.Limits{Calm: true, MostClients: 2}, adjust: rareSnapshots},
	"level-raised-early":             {limits: kinds("transfers"), adjust: twoVersions},
	"extension-from-answer":          {limits: kinds("slow-client", "jitter"), adjust: all(hot, held, extended)},
	"extension-ignored":              {limits: kinds("jitter"), adjust: all(hot, held, extended)},
	"extension-shortens":             {limits: kinds("jitter"), adjust: all(hot, held, extended)},
	"hold-halved":                    {limits: kinds("jitter"), adjust: all(hot, longHolds)},
	// A single follower of a healthy cluster crashes: the other nodes bring it up to date before
	// any of them can notice the fault.
	"term-not-durable": {limits: plan.Limits{Calm: true}, adjust: with(
		"at=3s for=500ms crash who=follower unsynced=lost", "at=6s for=500ms crash who=follower unsynced=lost",
		"at=9s for=500ms crash who=follower unsynced=lost", "at=12s for=500ms crash who=follower unsynced=lost",
	)},
}
