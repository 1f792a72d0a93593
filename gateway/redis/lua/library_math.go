package lua

import "math"

var mathLibrary = newLibrary(builtins{
	"abs":   func(m *machine, a arguments) { m.push(number(math.Abs(a.number(0)))) },
	"ceil":  func(m *machine, a arguments) { m.push(number(math.Ceil(a.number(0)))) },
	"floor": func(m *machine, a arguments) { m.push(number(math.Floor(a.number(0)))) },
	"max":   func(m *machine, a arguments) { m.push(best(a, func(x, y float64) bool { return x > y })) },
	"min":   func(m *machine, a arguments) { m.push(best(a, func(x, y float64) bool { return x < y })) },
	"pow": func(m *machine, a arguments) {
		m.charge(powerSteps)
		m.push(number(math.Pow(a.number(0), a.number(1))))
	},
}, map[string]value{"huge": number(math.Inf(1)), "pi": number(math.Pi)},
	"acos asin atan atan2 cos cosh deg exp fmod frexp ldexp log log10 mod modf rad random randomseed sin sinh sqrt tan tanh")

func best(a arguments, better func(x, y float64) bool) value {
	found := a.number(0)
	for i := 1; i < len(a.values); i++ {
		if n := a.number(i); better(n, found) {
			found = n
		}
	}
	return number(found)
}
