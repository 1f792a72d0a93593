package lua

import "math"

var mathLibrary = newLibrary(builtinFuncs{
	"abs":   func(m *vm, a builtinArgs) { m.push(numberValue(math.Abs(a.numberAt(0)))) },
	"ceil":  func(m *vm, a builtinArgs) { m.push(numberValue(math.Ceil(a.numberAt(0)))) },
	"floor": func(m *vm, a builtinArgs) { m.push(numberValue(math.Floor(a.numberAt(0)))) },
	"max":   func(m *vm, a builtinArgs) { m.push(minOrMaxArg(a, func(x, y float64) bool { return x > y })) },
	"min":   func(m *vm, a builtinArgs) { m.push(minOrMaxArg(a, func(x, y float64) bool { return x < y })) },
	"pow": func(m *vm, a builtinArgs) {
		m.chargeSteps(stepsPerPow)
		m.push(numberValue(math.Pow(a.numberAt(0), a.numberAt(1))))
	},
}, map[string]value{"huge": numberValue(math.Inf(1)), "pi": numberValue(math.Pi)},
	"acos asin atan atan2 cos cosh deg exp fmod frexp ldexp log log10 mod modf rad random randomseed sin sinh sqrt tan tanh")

func minOrMaxArg(a builtinArgs, better func(x, y float64) bool) value {
	found := a.numberAt(0)
	for i := 1; i < len(a.values); i++ {
		if n := a.numberAt(i); better(n, found) {
			found = n
		}
	}
	return numberValue(found)
}
