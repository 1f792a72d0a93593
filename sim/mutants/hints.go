package mutants

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"lockstep/chaos/plan"
	"lockstep/sim/swarm"
)

// hint restricts the plans for a mutant to those in which it can take effect.
type hint struct {
	limits plan.Limits
	// adjust, if not nil, changes the plan after it was drawn.
	adjust func(p *plan.Plan)
}

// kinds restricts the draw to the faults that a mutant needs.
func kinds(names ...string) plan.Limits { return plan.Limits{Kinds: names} }

// habits restricts the draw to the usage patterns that a mutant needs.
func habits(names ...string) plan.Limits { return plan.Limits{Habits: names} }

// few restricts the draw to these faults and to two slow clients, whose runs are cheap.
func few(names ...string) plan.Limits {
	return plan.Limits{Kinds: names, Calm: len(names) == 0, MaxClients: 2, MaxRate: 20}
}

// federation draws federations with plain moves and these faults.
func federation(names ...string) plan.Limits {
	return plan.Limits{Scene: plan.SceneFederation, Kinds: names, Calm: len(names) == 0}
}

// hints lists the mutants that seldom take effect in unrestricted runs, except those that have a written plan.
var hints = map[string]hint{
	"readers-pass-writer":         {limits: few(), adjust: readersAndWriters},
	"retry-counts-again":          {limits: kinds("client-flap", "drop-connections", "reset-streams")},
	"silence-forgotten":           {limits: plan.Limits{Calm: true}, adjust: shortLeaderships},
	"lock-delays-end-with-leader": {limits: kinds("transfers", "crash-leader", "client-crash"), adjust: all(hot, delayed)},
	"release-not-retried":         {limits: few("transfers", "crash-leader", "pause-leader"), adjust: hot},
	"answers-lost-with-leader":    {limits: kinds("crash-leader", "transfers"), adjust: hot},
	"next-waiter-not-granted":     {limits: kinds("client-crash", "clients-crash"), adjust: all(readersAndWriters, littleWork)},
	"log-clock-by-wall-clock":     {limits: kinds("node-wall-back", "node-wall-forward", "wall-chaos"), adjust: held},

	"unacknowledged-answer-dropped":  {limits: few("reset-streams"), adjust: all(shared, flapping)},
	"readers-ignore-lock-delay":      {limits: few("client-crash", "clients-crash"), adjust: all(readersAndWriters, delayed)},
	"takeover-wait-not-restarted":    {limits: kinds("usurp", "usurp-frozen", "transfers"), adjust: hot},
	"hold-end-without-lock-delay":    {limits: kinds("client-crash"), adjust: all(readersAndWriters, delayed, held)},
	"old-incarnation-accepted":       {limits: kinds("usurp", "usurp-frozen", "hand-over"), adjust: busy},
	"peer-given-up":                  {limits: few(), adjust: with("at=1s for=13s partition shape=partial pairs=8")},
	"no-ticks":                       {limits: few(), adjust: all(hot, held)},
	"log-clock-from-last-leadership": {limits: kinds("transfers", "shape=isolate-leader"), adjust: held},
	"validity-without-suspend":       {limits: kinds("client-suspend"), adjust: hot},
	"watch-not-resumed":              {limits: plan.Limits{Habits: []string{"watcher"}, Kinds: []string{"client-flap", "drop-connections"}}},
	"try-refused-from-memory":        {limits: plan.Limits{Calm: true}, adjust: trying},
	"audit-repeats-after-restart":    {limits: kinds("crash")},
	"audit-hides-gap":                {adjust: directed("installed")},
	"leader-yields-to-a-minority":    {limits: few(), adjust: with("at=7s for=4s crash who=follower")},
	"stop-without-transfer":          {limits: few(), adjust: with("at=7s for=4s stop who=leader")},
	"transfer-to-anybody":            {limits: few(), adjust: with("at=7s transfer")},
	"leader-yields-after-snapshot":   {limits: plan.Limits{Calm: true, MaxClients: 2}, adjust: rareSnapshots},
	"extension-ignored":              {limits: kinds("jitter"), adjust: all(hot, held, extended)},
	"extension-shortens":             {limits: kinds("jitter"), adjust: all(hot, held, extended)},
	"hold-halved":                    {limits: kinds("jitter"), adjust: all(hot, longHolds)},

	// Disks and members.
	"stale-log-kept":        {limits: few("on=discarding")},
	"needed-voter-removed":  {limits: few("on=removal")},
	"foreign-node-accepted": {limits: few("restore")},

	// Modes and conversions.
	"upgraders-wait":         {limits: habits("converter"), adjust: upgraders},
	"conversion-keeps-token": {limits: habits("converter")},
	"conversion-queues-last": {limits: habits("converter"), adjust: upgraders},

	// Values of locks.
	"value-written-after-grant":   {limits: habits("writer")},
	"value-version-ignored":       {limits: habits("writer")},
	"value-survives-expiry":       {limits: habits("writer")},
	"value-lost-with-last-holder": {limits: habits("writer")},
	"value-read-from-memory":      {limits: plan.Limits{Calm: true, MaxClients: 2}, adjust: rereading},

	// Revocation and changes of the TTL.
	"revoked-dropped-at-once": {limits: habits("revoker"), adjust: revoked(300 * time.Millisecond)},
	"revoked-is-free":         {limits: habits("revoker"), adjust: revoked(300 * time.Millisecond)},
	"revoked-reacquired":      {limits: habits("revoker"), adjust: all(revoked(300*time.Millisecond), shared, oneOwner)},

	// Permits, hierarchies and policies.
	"expiry-keeps-permits":        {limits: kinds("client-crash", "clients-crash"), adjust: counted},
	"random-tie-break":            {limits: plan.Limits{Calm: true}, adjust: all(hot, withPolicy("queue=priority"))},
	"deadlock-search-stops-early": {limits: plan.Limits{Calm: true}, adjust: all(opposed, withPolicy("deadlocks=detect"))},
	"no-intent-above":             {adjust: nested},
	"prefix-is-ancestor":          {adjust: nested},
	"older-waits-for-younger":     {limits: plan.Limits{Calm: true}, adjust: all(opposed, withPolicy("deadlocks=wound-wait"))},
	"one-permit-too-many":         {adjust: counted},
	"new-policy-for-new-waiters":  {limits: plan.Limits{Calm: true}, adjust: all(hot, ranked, withPolicy("queue=fifo"), changing)},
	"wait-die-reversed":           {limits: plan.Limits{Calm: true}, adjust: all(opposed, withPolicy("deadlocks=wait-die"))},
	"oldest-is-victim":            {limits: plan.Limits{Calm: true}, adjust: all(opposed, withPolicy("deadlocks=detect"))},
	"floor-without-descendants":   {adjust: nested},

	// Requests for several locks.
	"one-free-lock-is-enough":       {limits: habits("several"), adjust: overlapping},
	"single-request-passes-several": {limits: habits("several", "worker"), adjust: overlapping},

	// Keys.
	"key-receipt-ignored": {adjust: directed("keys")},

	// Rights and quotas.
	"acquire-without-right":      {limits: kinds("rights")},
	"further-locks-unchecked":    {limits: kinds("rights")},
	"value-without-right":        {limits: plan.Limits{Habits: []string{"writer"}, Kinds: []string{"rights"}}},
	"lost-right-keeps-place":     {limits: kinds("rights"), adjust: hot},
	"waiters-not-reviewed":       {limits: kinds("rights"), adjust: hot},
	"quota-without-waiters":      {limits: kinds("rights"), adjust: hot},
	"namespace-quota-off-by-one": {limits: few("rights")},
	"listing-shows-hidden":       {limits: kinds("rights"), adjust: reading},
	"refusal-names-hidden-holder": {limits: plan.Limits{Calm: true}, adjust: all(tryingBelow, with(
		"at=3s for=2s rights who=client* may=acquire at=/hot/1 all=nothing", "at=7s for=2s rights who=client* may=acquire at=/hot/1 all=nothing",
		"at=11s for=2s rights who=client* may=acquire at=/hot/1 all=nothing",
	))},
	"sessions-show-hidden": {limits: plan.Limits{Calm: true}, adjust: all(hot, countingSessions, with(
		"at=3s for=8s rights who=client may=acquire at=/a/b all=nothing",
	))},

	// Federations.
	"give-while-held":                {limits: federation()},
	"give-during-lock-delay":         {limits: federation()},
	"write-while-draining":           {limits: federation()},
	"counter-not-raised":             {limits: federation()},
	"floor-without-route":            {limits: federation()},
	"slot-ignores-tag":               {limits: federation()},
	"slot-of-whole-path":             {limits: federation()},
	"watch-survives-move":            {limits: federation()},
	"give-after-drain-lapsed":        {limits: federation("stalled-move"), adjust: stallingAt("copied")},
	"late-copy":                      {limits: federation("stalled-move"), adjust: stallingAt("copying")},
	"moving-before-lease-repetition": {limits: federation()},
	"restored-cluster-serves":        {limits: federation("old-backup")},
	"no-new-numbers":                 {limits: federation("old-backup")},

	// These show only in a small directed plan, which replaces the drawn one.
	"decision-of-old-term":           {adjust: directed("silences")},
	"cancellation-names-other-grant": {adjust: directed("withdrawn")},
	"longer-ttl-ignored":             {adjust: directed("lengthened")},
	"later-term-is-yes":              {adjust: directed("overdue")},
	"relay-skips-secret":             {adjust: directed("thefts")},
	"listing-before-snapshot":        {adjust: directed("quiet")},
	"shorter-ttl-too-late":           {adjust: directed("shortened")},
	"stamp-of-old-term":              {adjust: directed("belated")},
	"lock-delay-not-inherited":       {adjust: directed("closed")},
}

// RecipeOf returns a recipe whose runs often contain what a mutant needs to take effect. Their safety phase is cut off after
// the virtual time until, unless that is 0. A seed gives the same plan over every transport; 0 means plan.Plain.
func RecipeOf(bug string, until time.Duration, over plan.Transport) swarm.Recipe {
	h, hinted := hints[bug]
	if p, ok := writtenPlan(bug); ok {
		h, hinted = hint{adjust: replaced(p)}, true
	}
	r := swarm.Recipe{Limits: h.limits, Mutants: []string{bug}, Flags: " --mutant " + bug}
	if hinted {
		r.Limits.NoDirected = true // hints choose their own directed plans
		r.Limits.Leases = plan.Off
	}
	r.Limits.Transport = plan.Plain
	if until > 0 {
		r.Flags += fmt.Sprintf(" --time %v", until)
	}
	if over != 0 {
		r.Flags += fmt.Sprintf(" --transport %v", over)
	}
	r.Adjust = func(p *plan.Plan) {
		if h.adjust != nil {
			h.adjust(p)
		}
		p.Settings.Transport = cmp.Or(over, p.Settings.Transport)
		if until > 0 {
			p.Settings.Duration = min(p.Settings.Duration, until)
			p.Faults = slices.DeleteFunc(p.Faults, func(f plan.Fault) bool { return f.At >= until })
		}
	}
	return r
}
