package mutants

import "lockstep/chaos/plan"

// valueHints holds the hints for mutants of lock values.
var valueHints = map[string]hint{
	"value-written-after-grant":   {limits: habits("writer")},
	"value-version-ignored":       {limits: habits("writer")},
	"value-survives-expiry":       {limits: habits("writer")},
	"value-lost-with-last-holder": {limits: habits("writer")},
	"value-read-from-memory":      {limits: plan.Limits{Calm: true, MostClients: 2}, adjust: rereading},
}

// rereading makes every worker write one value and read it, twice, before its other steps.
func rereading(p *plan.Plan) {
	const path = "/values/1"
	for i := range p.Workers {
		w := &p.Workers[i]
		for range 2 {
			w.Steps = append([]plan.Step{{Do: &plan.Write{Path: path}}, {Do: &plan.Read{Path: path}}}, w.Steps...)
		}
	}
}
