package lua

import (
	"math"
	"strings"
)

// operatorPrecedence holds how tightly each operator binds its left and right operands.
var operatorPrecedence = map[string]struct{ left, right int }{
	"or": {1, 1}, "and": {2, 2},
	"==": {3, 3}, "~=": {3, 3}, "<": {3, 3}, "<=": {3, 3}, ">": {3, 3}, ">=": {3, 3},
	"..": {5, 4}, "+": {6, 6}, "-": {6, 6}, "*": {7, 7}, "/": {7, 7}, "%": {7, 7}, "^": {10, 9},
}

const unaryPrecedence = 8

var arithmeticOps = map[string]func(a, b float64) float64{
	"+": func(a, b float64) float64 { return a + b },
	"-": func(a, b float64) float64 { return a - b },
	"*": func(a, b float64) float64 { return a * b },
	"/": func(a, b float64) float64 { return a / b },
	"%": func(a, b float64) float64 { return a - float64(math.Floor(a/b)*b) }, // the conversion prevents a fused multiply-add
	"^": math.Pow,
}

// parseOperatorExpr parses an expression whose operators bind more strongly than the limit.
func (p *parser) parseOperatorExpr(limit int) (o operand) {
	outer := p.enterNestingLevel()
	if op := p.tokenKind; p.accept("not") || p.accept("-") || p.accept("#") {
		o = p.parseOperatorExpr(unaryPrecedence)
		o = operand{evalFunc: compileUnaryOp(op, o.evalFunc, o.debugName)}
	} else {
		o = p.parseSimpleExpr()
	}
	for op := p.tokenKind; operatorPrecedence[op].left > limit; op = p.tokenKind {
		p.nextToken()
		if op == "^" {
			p.unchargedTokenCount += stepsPerPow * tokensPerStep
		}
		o = operand{evalFunc: compileBinaryOp(op, o, p.parseOperatorExpr(operatorPrecedence[op].right))}
		p.incrementSyntaxTreeDepth()
	}
	p.leaveNestingLevel(outer)
	return o
}

func compileUnaryOp(op string, e compiledExpr, name valueLabel) compiledExpr {
	switch op {
	case "not":
		return func(m *vm) value { return boolValue(!e(m).isTruthy()) }
	case "-":
		return func(m *vm) value { return numberValue(-m.toArithOperand(e(m), name)) }
	}
	return func(m *vm) value {
		v := e(m)
		if v.isTable() {
			return intValue(v.obj.length(m))
		}
		if !v.isString() {
			m.throwTypeError("get length of", v, name)
		}
		return intValue(len(v.str))
	}
}

func compileBinaryOp(op string, l, r operand) compiledExpr {
	left, right, leftName, rightName := l.evalFunc, r.evalFunc, l.debugName, r.debugName
	switch op {
	case "and", "or":
		return func(m *vm) value {
			if v := left(m); v.isTruthy() == (op == "or") {
				return v
			}
			return right(m)
		}
	case "==", "~=":
		return func(m *vm) value { return boolValue(m.equal(left(m), right(m)) == (op == "==")) }
	case "<", "<=":
		return func(m *vm) value { return boolValue(m.less(left(m), right(m), op == "<=")) }
	case ">", ">=":
		return func(m *vm) value {
			a, b := left(m), right(m)
			return boolValue(m.less(b, a, op == ">="))
		}
	case "..":
		return func(m *vm) value {
			a, b := left(m), right(m)
			head, tail := m.toConcatOperand(a, leftName), m.toConcatOperand(b, rightName)
			m.chargeMemory(len(head) + len(tail))
			return stringValue(head + tail)
		}
	}
	compute := arithmeticOps[op]
	return func(m *vm) value {
		a, b := left(m), right(m)
		return numberValue(compute(m.toArithOperand(a, leftName), m.toArithOperand(b, rightName)))
	}
}

func (m *vm) toArithOperand(v value, name valueLabel) float64 {
	n, ok := m.toNumber(v)
	if !ok {
		m.throwTypeError("perform arithmetic on", v, name)
	}
	return n
}

func (m *vm) toConcatOperand(v value, name valueLabel) string {
	s, ok := m.toString(v)
	if !ok {
		m.throwTypeError("concatenate", v, name)
	}
	return s
}

func (m *vm) equal(a, b value) bool {
	m.chargeSteps(min(len(a.str), len(b.str)) / bulkBytesPerStep)
	return a == b
}

func (m *vm) less(a, b value, orEqual bool) bool {
	switch {
	case a.isString() && b.isString():
		m.chargeSteps(min(len(a.str), len(b.str)) / bulkBytesPerStep)
		a, b = intValue(strings.Compare(a.str, b.str)), intValue(0)
	case a.typeName() != b.typeName():
		m.failf("attempt to compare %s with %s", a.typeName(), b.typeName())
	case !a.isNumber():
		m.failf("attempt to compare two %s values", a.typeName())
	}
	return a.num < b.num || orEqual && a.num == b.num
}
