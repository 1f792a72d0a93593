package lua

import "slices"

// A compiledStmt leaves the stack unchanged, except that return pushes its results.
type compiledStmt func(*vm) controlFlow

type controlFlow uint8

const (
	flowNext controlFlow = iota
	flowBreak
	flowReturn
)

func (p *parser) atBlockEnd() bool {
	return slices.Contains([]string{"end", "else", "elseif", "until", eofToken}, p.tokenKind)
}

func (p *parser) parseBlock() compiledStmt {
	first := len(p.scope.locals)
	body := p.parseStatements()
	p.closeScope(first)
	return body
}

// parseStatements parses a block and leaves its variables in scope.
func (p *parser) parseStatements() compiledStmt {
	type compiled struct {
		run         compiledStmt
		line, steps int
	}
	var all []compiled
	outer, tokens := p.enterNestingLevel(), p.unchargedTokenCount
	for last := false; !last && !p.atBlockEnd(); p.accept(";") {
		last, p.unchargedTokenCount = p.tokenKind == "return" || p.tokenKind == "break", 0
		line, height := p.line, p.syntaxTreeDepth
		p.syntaxTreeDepth = 0
		all = append(all, compiled{p.parseStatement(), line, p.statementStepCost()})
		p.syntaxTreeDepth = max(height, p.syntaxTreeDepth)
	}
	p.unchargedTokenCount = tokens
	p.leaveNestingLevel(outer)
	return func(m *vm) controlFlow {
		for _, s := range all {
			m.line = s.line
			m.chargeSteps(s.steps)
			if f := s.run(m); f != flowNext {
				return f
			}
		}
		return flowNext
	}
}

func (p *parser) parseStatement() compiledStmt {
	switch {
	case p.accept("if"):
		return p.parseIf()
	case p.accept("local"):
		return p.parseLocalDecl()
	case p.accept("return"):
		return p.parseReturn()
	case p.accept("for"):
		return p.parseForLoop()
	case p.accept("while"):
		return p.parseWhileLoop()
	case p.accept("repeat"):
		return p.parseRepeatLoop()
	case p.accept("function"):
		return p.parseFunctionStatement()
	case p.accept("do"):
		body := p.parseBlock()
		p.expect("end")
		return body
	case p.accept("break"):
		if p.scope.loopDepth == 0 {
			p.failf("no loop to break")
		}
		return func(*vm) controlFlow { return flowBreak }
	}
	return p.parseCallOrAssignment()
}

func (p *parser) parseIf() compiledStmt {
	var conditions []compiledExpr
	var bodies []compiledStmt
	for more := true; more; more = p.accept("elseif") {
		conditions = append(conditions, p.parseExpr().evalFunc)
		p.expect("then")
		bodies = append(bodies, p.parseBlock())
	}
	if p.accept("else") {
		conditions, bodies = append(conditions, constantOperand(boolValue(true)).evalFunc), append(bodies, p.parseBlock())
	}
	p.expect("end")
	return func(m *vm) controlFlow {
		for i, condition := range conditions {
			if condition(m).isTruthy() {
				return bodies[i](m)
			}
		}
		return flowNext
	}
}

func (p *parser) parseLocalDecl() compiledStmt {
	if p.accept("function") {
		i, f := p.declareLocals(p.expect(nameToken)), p.parseFunctionDef().evalFunc
		return func(m *vm) controlFlow {
			m.initLocal(i, value{})
			v := f(m) // evaluate f first, because capturing the variable moves it to the heap
			*m.localRef(i) = v
			return flowNext
		}
	}
	var values exprList
	names := p.parseNameList()
	if p.accept("=") {
		values = p.parseExprList()
	}
	first := p.declareLocals(names...)
	return func(m *vm) controlFlow {
		m.initLocals(first, len(names), m.pop(values.pushValues(m)))
		return flowNext
	}
}

func (p *parser) parseReturn() compiledStmt {
	var values exprList
	if !p.atBlockEnd() && p.tokenKind != ";" {
		values = p.parseExprList()
	}
	return func(m *vm) controlFlow {
		values.pushValues(m)
		return flowReturn
	}
}

func (p *parser) parseFunctionStatement() compiledStmt {
	target := p.resolveVariable(p.expect(nameToken))
	for p.accept(".") {
		target = p.parseFieldAccess(target)
		p.incrementSyntaxTreeDepth()
	}
	if p.accept(":") {
		return compileAssignment([]operand{p.parseFieldAccess(target)}, newExprList(p.parseFunctionDef("self")))
	}
	return compileAssignment([]operand{target}, newExprList(p.parseFunctionDef()))
}

func (p *parser) parseCallOrAssignment() compiledStmt {
	targets := []operand{p.parseSuffixedExpr()}
	if call := targets[0].pushAllValues; call != nil {
		return func(m *vm) controlFlow {
			m.pop(call(m))
			return flowNext
		}
	}
	for p.accept(",") {
		targets = append(targets, p.parseSuffixedExpr())
	}
	if slices.ContainsFunc(targets, func(o operand) bool { return o.assignFunc == nil }) {
		p.failf("syntax error")
	}
	p.expect("=")
	return compileAssignment(targets, p.parseExprList())
}

// compileAssignment evaluates from left to right, and then stores from right to left, as Lua does.
func compileAssignment(targets []operand, values exprList) compiledStmt {
	return func(m *vm) controlFlow {
		top := len(m.stack)
		for i := range targets {
			for _, part := range targets[i].tableAndKeyExprs {
				m.push(part(m))
			}
		}
		first := values.pushValues(m)
		for i, pos := len(targets)-1, first; i >= 0; i-- {
			pos -= len(targets[i].tableAndKeyExprs)
			targets[i].assignFunc(m, m.stack[pos:], valueAtOrNil(m.stack, first+i))
		}
		m.pop(top)
		return flowNext
	}
}
