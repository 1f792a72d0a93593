package lua

// flowAfterLoop converts the flow that exited a loop body into the flow of the loop statement. A break
// does not propagate beyond the loop.
func (f controlFlow) flowAfterLoop() controlFlow {
	if f == flowBreak {
		return flowNext
	}
	return f
}

// parseLoopBody parses a do...end block with the loop variables in scope. It also returns their first slot.
func (p *parser) parseLoopBody(names ...string) (body compiledStmt, first int) {
	p.expect("do")
	first = p.declareLocals(names...)
	p.scope.loopDepth++
	body = p.parseStatements()
	p.scope.loopDepth--
	p.closeScope(first)
	p.expect("end")
	return body, first
}

func (p *parser) parseWhileLoop() compiledStmt {
	condition, steps := p.parseExpr().evalFunc, p.statementStepCost()
	body, _ := p.parseLoopBody()
	return func(m *vm) controlFlow {
		for ; condition(m).isTruthy(); m.chargeSteps(steps) {
			if f := body(m); f != flowNext {
				return f.flowAfterLoop()
			}
		}
		return flowNext
	}
}

func (p *parser) parseRepeatLoop() compiledStmt {
	first := len(p.scope.locals)
	p.scope.loopDepth++
	body := p.parseStatements()
	p.scope.loopDepth--
	p.expect("until")
	condition, steps := p.parseExpr().evalFunc, p.statementStepCost()
	p.closeScope(first) // the body's variables must remain visible in the condition
	return func(m *vm) controlFlow {
		for ; ; m.chargeSteps(steps) {
			if f := body(m); f != flowNext || condition(m).isTruthy() {
				return f.flowAfterLoop()
			}
		}
	}
}

func (p *parser) parseForLoop() compiledStmt {
	names := p.parseNameList()
	if len(names) == 1 && p.accept("=") {
		return p.parseNumericFor(names[0])
	}
	p.expect("in")
	values := p.parseExprList()
	body, first := p.parseLoopBody(names...)
	return func(m *vm) controlFlow {
		top := values.pushValues(m)
		start := m.pop(top)
		for iterator, state, key := valueAtOrNil(start, 0), valueAtOrNil(start, 1), valueAtOrNil(start, 2); ; m.chargeSteps(len(names)) {
			m.push(state)
			m.push(key)
			m.call(iterator, "", top)
			results := m.pop(top)
			key = valueAtOrNil(results, 0)
			if key.isNil() {
				return flowNext
			}
			m.initLocals(first, len(names), results)
			if f := body(m); f != flowNext {
				return f.flowAfterLoop()
			}
		}
	}
}

func (p *parser) parseNumericFor(name string) compiledStmt {
	from := p.parseExpr().evalFunc
	p.expect(",")
	to, by := p.parseExpr().evalFunc, constantOperand(numberValue(1)).evalFunc
	if p.accept(",") {
		by = p.parseExpr().evalFunc
	}
	body, counter := p.parseLoopBody(name)
	return func(m *vm) controlFlow {
		i, limit, step := m.evalLoopNumber(from, "initial value"), m.evalLoopNumber(to, "limit"), m.evalLoopNumber(by, "step")
		// Lua subtracts the step and adds it back before the first iteration. Do the same to get identical rounding.
		for i = i - step + step; step > 0 && i <= limit || step <= 0 && i >= limit; i += step {
			m.chargeSteps(1)
			m.initLocal(counter, numberValue(i))
			if f := body(m); f != flowNext {
				return f.flowAfterLoop()
			}
		}
		return flowNext
	}
}

func (m *vm) evalLoopNumber(e compiledExpr, what string) float64 {
	n, ok := m.toNumber(e(m))
	if !ok {
		m.failf("'for' %s must be a number", what)
	}
	return n
}
