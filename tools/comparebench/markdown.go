package main

import (
	"fmt"
	"runtime"
	"slices"
	"strconv"
	"strings"
)

// compared lists the configurations that the acquire/release experiment compares.
var compared = []column{lockstepShared, lockstepEach, redisEach, etcdShared}

// report builds the Markdown output.
type report struct {
	strings.Builder
	results
	options
	hasSummary bool
}

// markdown formats the results as tables for docs/internals/benchmarks.md.
func markdown(all results, o options) string {
	if len(all) == 0 {
		return ""
	}
	r := &report{results: all, options: o}
	fmt.Fprintf(r, "Medians of %d runs on %d cores.\n", o.runs, runtime.NumCPU())
	r.ofRedis()
	r.besideEtcd()
	r.ofTheBest()
	r.ofPorts()
	r.ofPollers()
	r.addRoundTripTable()
	if r.has(rowPairs) {
		r.table("cycles per second", rowPairs, o.clients, compared, pairs)
		r.table("acquire p50; p99, ms", rowPairs, o.clients, compared, p50, p99)
		r.table("CPU per cycle (servers; clients), µs", rowPairs, o.clients, compared, serverCPU, clientCPU)
	}
	if r.has(rowOverload) {
		r.table("overload: cycles per second; acquire p99, ms", rowOverload, o.overload, compared[:2], pairs, p99)
	}
	for _, name := range []string{lockstepName, leaderName, followerName, redisName, etcdName} {
		if f, l := r.total(name, failed), r.total(name, lost); name == lockstepName || f+l > 0 {
			fmt.Fprintf(r, "\nIn all these measurements, %s failed %.0f requests and lost %.0f sessions.\n", name, f, l)
		}
	}
	return r.String()
}

func (r *report) ofRedis() {
	if !r.has(rowPairs) {
		return
	}
	for _, c := range []column{lockstepEach, lockstepShared} {
		for _, n := range r.clients {
			if !c.SharedConnections || n > r.connections {
				r.ratio(clients(n)+", "+c.way()+", of Redis", cell{rowPairs, n, c}, cell{rowPairs, n, redisEach})
			}
		}
	}
	n := slices.Max(r.clients)
	r.beside(clients(n)+", one connection each: server CPU per cycle, µs", cell{rowPairs, n, redisEach}, serverCPU)
}

func (r *report) besideEtcd() {
	if r.has(rowHandOffs) {
		r.ratio(fmt.Sprintf("hand-offs of one lock with %d waiters, relative to etcd", waiters),
			cell{rowHandOffs, waiters, lockstepShared}, cell{rowHandOffs, waiters, etcdShared})
	}
	r.beside("idle cluster of three, % of a core", cell{rowIdle, 0, etcdEach}, core)
	r.beside(clients(r.many)+" idle, a connection each, % of a core", cell{rowIdleClients, r.many, etcdEach}, core)
	r.beside(clients(r.many)+" connect, s", cell{rowConnect, r.many, etcdEach}, seconds)
}

func (r *report) ofTheBest() {
	if !r.has(rowOverload) {
		return
	}
	for _, c := range []column{lockstepEach, lockstepShared} {
		best := cell{rowOverload, r.overload[0], c}
		for _, n := range r.overload[1:] {
			more := cell{rowOverload, n, c}
			r.ratio(clients(n)+", "+c.way()+", relative to the peak with fewer clients", more, best)
			if r.of(more, pairs).median() > r.of(best, pairs).median() {
				best = more
			}
		}
	}
}

// ratio adds a row with the throughput ratio of two cells.
func (r *report) ratio(what string, one, other cell) {
	ours, theirs := r.of(one, pairs), r.of(other, pairs)
	r.figure(what, ours.over(theirs), number(ours.median())+" against "+number(theirs.median())+" a second")
}

// beside adds a row that compares metric q between Lockstep and another system, if that experiment was run.
func (r *report) beside(what string, peer cell, q quantity) {
	if r.has(peer.Row) {
		r.figure(what, r.of(cell{peer.Row, peer.Clients, lockstepEach}, q), peer.Service+": "+number(r.of(peer, q).median()))
	}
}

// figure adds a row to the summary table, which is omitted if no experiment has a row in it.
func (r *report) figure(what string, s series, with string) {
	if !r.hasSummary {
		r.head("", "Lockstep", "lowest to highest", "compared with")
		r.hasSummary = true
	}
	r.line(what, number(s.median()), number(slices.Min(s))+" to "+number(slices.Max(s)), with)
}

func (r *report) table(title, row string, counts []int, columns []column, quantities ...quantity) {
	names := []string{title}
	for _, c := range columns {
		names = append(names, c.String())
	}
	r.head(names...)
	for _, n := range counts {
		fields := []string{clients(n)}
		for _, c := range columns {
			var values []string
			for _, q := range quantities {
				values = append(values, number(r.of(cell{row, n, c}, q).median()))
			}
			fields = append(fields, strings.Join(values, "; "))
		}
		r.line(fields...)
	}
}

func (r *report) head(names ...string) {
	r.WriteString("\n")
	r.line(names...)
	r.WriteString("|---|" + strings.Repeat("---:|", len(names)-1) + "\n")
}

func (r *report) line(fields ...string) { r.WriteString("| " + strings.Join(fields, " | ") + " |\n") }

func clients(n int) string {
	if n == 1 {
		return "1 client"
	}
	return thousands(n) + " clients"
}

// number formats v with about three significant digits, without rounding off integer digits.
func number(v float64) string {
	switch {
	case v < 10:
		return fmt.Sprintf("%.2f", v)
	case v < 100:
		return fmt.Sprintf("%.1f", v)
	}
	return thousands(int(v + 0.5))
}

func thousands(n int) string {
	if n < 1000 {
		return strconv.Itoa(n)
	}
	return fmt.Sprintf("%s,%03d", thousands(n/1000), n%1000)
}
