package main

import (
	"fmt"
	"math"
	"slices"
	"strings"
)

// Chart layout, in pixels.
const (
	panelWidth, chartHeight      = 330, 440
	plotLeft, plotWidth          = 60, 245
	plotTop, plotHeight          = 120, 250
	legendWidth, legendRowHeight = 245, 18
	legendColumnCount            = 4
)

// lineStyles uses dash patterns so that lines are distinguishable without color.
var lineStyles = map[serviceConfig]struct{ color, dashes string }{
	configLockstepShared: {"#0b4f9e", "none"}, configLockstepPerClient: {"#45a5e6", "none"},
	configBaselineShared: {"#000000", "1 5"}, configBaselinePerClient: {"#aaaaaa", "1 5"},
	configZooKeeperShared: {"#006b4f", "12 3"}, configZooKeeperPerClient: {"#3cc49b", "12 3"},
	configNATSShared: {"#8e3a7c", "8 3 2 3"}, configNATSPerClient: {"#dd8fc4", "8 3 2 3"},
	configRedisPerClient: {"#d55e00", "7 4"}, configEtcdShared: {"#666666", "2 3"},
}

// chartAxis maps values to the range 0 to 1.
type chartAxis struct {
	ticks     []float64
	scaleFunc func(float64) float64
}

func (a chartAxis) normalize(v float64) float64 {
	low, high := a.scaleFunc(a.ticks[0]), a.scaleFunc(a.ticks[len(a.ticks)-1])
	if low == high {
		return 0.5
	}
	return (a.scaleFunc(v) - low) / (high - low)
}

// roundTickValue returns the i-th number in the sequence 0.001, 0.002, 0.005, 0.01 and so on.
func roundTickValue(i int) float64 { return []float64{1, 2, 5}[i%3] * math.Pow10(i/3) / 1000 }

func newLinearAxis(values metricSeries) chartAxis {
	const maxSteps = 8
	i, high := 0, slices.Max(values)
	for roundTickValue(i)*maxSteps < high {
		i++
	}
	a := chartAxis{scaleFunc: func(v float64) float64 { return v }}
	for tick := 0.0; tick < high+roundTickValue(i); tick += roundTickValue(i) {
		a.ticks = append(a.ticks, tick)
	}
	return a
}

func newLogAxis(values metricSeries) chartAxis {
	a := chartAxis{scaleFunc: math.Log}
	for i := 0; i == 0 || roundTickValue(i-1) < slices.Max(values); i++ {
		if roundTickValue(i+1) > slices.Min(values) {
			a.ticks = append(a.ticks, roundTickValue(i))
		}
	}
	return a
}

type svgChart struct {
	strings.Builder
	runResults
	configs         []serviceConfig
	clientCountAxis chartAxis
}

// renderChart draws throughput and latency against the number of clients.
func renderChart(all runResults, counts []int) string {
	d := &svgChart{runResults: all, clientCountAxis: chartAxis{scaleFunc: math.Log}}
	d.configs = all.measuredConfigs(experimentLockCycles, comparedConfigs...)
	for _, n := range counts {
		d.clientCountAxis.ticks = append(d.clientCountAxis.ticks, float64(n))
	}
	d.addElement(`<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %d %d" font-family="sans-serif" font-size="12" fill="#222">`,
		3*panelWidth, chartHeight)
	d.addElement(`<title>Throughput and latency of Lockstep and other lock services against the number of clients</title>`)
	d.addElement(`<rect width="100%%" height="100%%" fill="white"/>`)
	for i, c := range d.configs {
		left, top := 16+i%legendColumnCount*legendWidth, 24+i/legendColumnCount*legendRowHeight
		d.drawPolyline(c, fmt.Sprintf("%d,%d %d,%d", left, top, left+28, top))
		d.addElement(`<text x="%d" y="%d">%v</text>`, left+34, top+4, c)
	}
	latency := newLogAxis(append(d.metricValues(metricAcquireP50), d.metricValues(metricAcquireP99)...))
	d.drawPanel(0, "acquire/release cycles per second", metricCycleRate, newLinearAxis(d.metricValues(metricCycleRate)))
	d.drawPanel(1, "acquire p50, ms", metricAcquireP50, latency)
	d.drawPanel(2, "acquire p99, ms", metricAcquireP99, latency)
	d.addElement(`<text x="24" y="%d" fill="#666">Redis has one node, the others have three. All sync before responding. `+
		`Points are medians; bars show the range across runs.</text>`, chartHeight-10)
	d.addElement(`</svg>`)
	return d.String()
}

func (sc *svgChart) metricValues(q metric) (all metricSeries) {
	for _, r := range sc.runResults {
		if r.Scenario == experimentLockCycles {
			all = append(all, r.Sample[q])
		}
	}
	return all
}

func (sc *svgChart) drawPanel(position int, title string, q metric, yAxis chartAxis) {
	x := func(n float64) float64 { return plotWidth * sc.clientCountAxis.normalize(n) }
	y := func(v float64) float64 { return plotHeight * (1 - yAxis.normalize(v)) }
	sc.addElement(`<g transform="translate(%d %d)">`, position*panelWidth+plotLeft, plotTop)
	sc.addElement(`<text y="-16" font-size="13" font-weight="bold">%s</text>`, title)
	for _, tick := range yAxis.ticks {
		label := formatThousands(int(tick))
		if tick < 1 {
			label = fmt.Sprint(tick)
		}
		sc.addElement(`<path d="M0 %.1fh%d" stroke="#e4e4e4"/><text x="-8" y="%.1f" text-anchor="end">%s</text>`,
			y(tick), plotWidth, y(tick)+4, label)
	}
	for _, n := range sc.clientCountAxis.ticks {
		sc.addElement(`<text x="%.1f" y="%d" text-anchor="middle">%s</text>`, x(n), plotHeight+18, formatThousands(int(n)))
	}
	sc.addElement(`<text x="%d" y="%d" text-anchor="middle">clients</text>`, plotWidth/2, plotHeight+36)
	for _, c := range slices.Backward(sc.configs) {
		var points []string
		for _, n := range sc.clientCountAxis.ticks {
			s, color := sc.seriesFor(benchCase{experimentLockCycles, int(n), c}, q), lineStyles[c].color
			points = append(points, fmt.Sprintf("%.1f,%.1f", x(n), y(s.median())))
			sc.addElement(`<path d="M%.1f %.1fV%.1f" stroke="%s"/>`, x(n), y(slices.Min(s)), y(slices.Max(s)), color)
			sc.addElement(`<circle cx="%.1f" cy="%.1f" r="3" fill="%s"/>`, x(n), y(s.median()), color)
		}
		sc.drawPolyline(c, strings.Join(points, " "))
	}
	sc.addElement(`</g>`)
}

func (sc *svgChart) drawPolyline(c serviceConfig, points string) {
	sc.addElement(`<polyline points="%s" fill="none" stroke="%s" stroke-width="2" stroke-dasharray="%s"/>`,
		points, lineStyles[c].color, lineStyles[c].dashes)
}

func (sc *svgChart) addElement(format string, args ...any) { fmt.Fprintf(sc, format+"\n", args...) }
