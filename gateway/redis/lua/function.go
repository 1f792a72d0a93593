package lua

import "slices"

// Each function value created from a compiledFunction has its own upvalues.
type compiledFunction struct {
	body                                   compiledStmt
	paramCount, slotCount, syntaxTreeDepth int
}

// A funcScope is the parser's state for the function being parsed.
type funcScope struct {
	outer      *funcScope
	locals     []*localVariable // indexed by slot
	upvalues   []*localVariable
	slotCount  int
	loopDepth  int
	isVariadic bool
}

type localVariable struct {
	name           string
	declaringScope *funcScope
	slot           int
	shadowedVar    *localVariable // the outer variable with the same name, or nil
}

// declareLocals assigns consecutive slots to new variables.
func (p *parser) declareLocals(names ...string) (first int) {
	s := p.scope
	first = len(s.locals)
	for i, name := range names {
		p.visibleLocals[name] = &localVariable{name: name, declaringScope: s, slot: first + i, shadowedVar: p.visibleLocals[name]}
		s.locals = append(s.locals, p.visibleLocals[name])
	}
	s.slotCount = max(s.slotCount, len(s.locals))
	if s.slotCount > maxLocals {
		p.failf("function has more than %d local variables", maxLocals)
	}
	return first
}

// closeScope removes all variables whose slot is at least first from the current scope.
func (p *parser) closeScope(first int) {
	for _, v := range slices.Backward(p.scope.locals[first:]) {
		p.visibleLocals[v.name] = v.shadowedVar
	}
	p.scope.locals = p.scope.locals[:first]
}

// upvalueIndex returns the current function's upvalue index for v, adding it if necessary.
func (p *parser) upvalueIndex(v *localVariable) int {
	s := p.scope
	if i := slices.Index(s.upvalues, v); i >= 0 {
		return i
	}
	s.upvalues = append(s.upvalues, v)
	if len(s.upvalues) > maxUpvalues {
		p.failf("function has more than %d upvalues", maxUpvalues)
	}
	return len(s.upvalues) - 1
}

func (p *parser) resolveVariable(name string) operand {
	v := p.visibleLocals[name]
	if v == nil {
		return resolveGlobal(name)
	}
	if i := v.slot; v.declaringScope == p.scope {
		return operand{
			debugName:  newValueLabel("local", name),
			evalFunc:   func(m *vm) value { return *m.localRef(i) },
			assignFunc: func(m *vm, _ []value, v value) { *m.localRef(i) = v },
		}
	}
	i := p.upvalueIndex(v)
	return operand{
		debugName:  newValueLabel("upvalue", name),
		evalFunc:   func(m *vm) value { return *m.upvalues[i] },
		assignFunc: func(m *vm, _ []value, v value) { *m.upvalues[i] = v },
	}
}

func (p *parser) parseChunk() *compiledFunction {
	p.nextToken()
	return p.parseFunctionBody(&funcScope{isVariadic: true}, nil /* parameters */, eofToken)
}

func (p *parser) parseFunctionBody(s *funcScope, parameters []string, end string) *compiledFunction {
	outer := p.enterNestingLevel()
	s.outer, p.scope = p.scope, s
	p.declareLocals(parameters...)
	body := p.parseStatements()
	p.expect(end)
	p.closeScope(0)
	p.scope = s.outer
	f := &compiledFunction{body: body, paramCount: len(parameters), slotCount: s.slotCount, syntaxTreeDepth: p.syntaxTreeDepth}
	p.leaveNestingLevel(outer)
	return f
}

// parseFunctionDef parses a function, starting at its opening parenthesis. For a method, the caller
// passes the parameter self.
func (p *parser) parseFunctionDef(parameters ...string) operand {
	s := &funcScope{}
	p.expect("(")
	for more := p.tokenKind != ")"; more; more = !s.isVariadic && p.accept(",") {
		s.isVariadic = p.accept("...")
		if !s.isVariadic {
			parameters = append(parameters, p.expect(nameToken))
		}
	}
	p.expect(")")
	f := p.parseFunctionBody(s, parameters, "end")
	captures := make([]func(*vm) *value, len(s.upvalues))
	for i, v := range s.upvalues {
		captures[i] = p.compileUpvalueCapture(v)
	}
	return operand{evalFunc: func(m *vm) value {
		m.chargeMemory((1 + len(captures)) * bytesPerValue)
		upvalues := make([]*value, len(captures))
		for i, capture := range captures {
			upvalues[i] = capture(m)
		}
		return m.newFunction(func(m *vm, args []value) { f.run(m, upvalues, args) })
	}}
}

func (p *parser) compileUpvalueCapture(v *localVariable) func(*vm) *value {
	if i := v.slot; v.declaringScope == p.scope {
		return func(m *vm) *value { return m.captureLocal(i) }
	}
	i := p.upvalueIndex(v)
	return func(m *vm) *value { return m.upvalues[i] }
}

func (f *compiledFunction) run(m *vm, upvalues []*value, args []value) {
	caller := m.callFrame
	m.firstSlotIndex = len(m.localSlots)
	m.upvalues = upvalues
	m.varargs = args[min(f.paramCount, len(args)):]
	m.increaseStackDepth(f.syntaxTreeDepth)
	m.chargeSteps(1 + f.slotCount)
	checkStackLimit(m.firstSlotIndex + f.slotCount)
	m.localSlots = slices.Grow(m.localSlots, f.slotCount)[:m.firstSlotIndex+f.slotCount]
	m.initLocals(0, f.paramCount, args)
	f.body(m)
	m.localSlots = m.localSlots[:m.firstSlotIndex]
	m.callFrame = caller
}

func (m *vm) initLocals(first, count int, values []value) {
	for i := range count {
		m.initLocal(first+i, valueAtOrNil(values, i))
	}
}
