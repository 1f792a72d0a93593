package lua

// A compiledExpr yields one value and leaves the stack unchanged.
type compiledExpr func(*vm) value

// An operand is a compiled expression. Some operands can also yield several values, or be assigned to.
type operand struct {
	evalFunc         compiledExpr
	debugName        valueLabel
	constValue       value                                     // set if the operand is a constant
	pushAllValues    func(*vm) (top int)                       // set for calls and varargs; pushes all values and returns the first index
	tableAndKeyExprs []compiledExpr                            // set if the operand is a field
	assignFunc       func(m *vm, tableAndKey []value, v value) // nil unless the operand is assignable
}

func constantOperand(v value) operand {
	return operand{constValue: v, evalFunc: func(*vm) value { return v }}
}

func multiValueOperand(pushAll func(*vm) int) operand {
	return operand{pushAllValues: pushAll, evalFunc: func(m *vm) value { return valueAtOrNil(m.pop(pushAll(m)), 0) }}
}

// An exprList is a comma-separated list of expressions. Only the last can yield several values.
type exprList struct {
	singleValueExprs []compiledExpr
	multiValueTail   func(*vm) int
}

func newExprList(operands ...operand) (l exprList) {
	for i, o := range operands {
		if i == len(operands)-1 && o.pushAllValues != nil {
			l.multiValueTail = o.pushAllValues
		} else {
			l.singleValueExprs = append(l.singleValueExprs, o.evalFunc)
		}
	}
	return l
}

// pushValues evaluates the list onto the stack and returns the index of its first value.
func (l exprList) pushValues(m *vm) (top int) {
	top = len(m.stack)
	for _, e := range l.singleValueExprs {
		m.push(e(m))
	}
	if l.multiValueTail != nil {
		l.multiValueTail(m)
	}
	return top
}

func (p *parser) parseExprList() exprList {
	var before []compiledExpr
	o := p.parseExpr()
	for ; p.accept(","); o = p.parseExpr() {
		before = append(before, o.evalFunc)
	}
	l := newExprList(o)
	l.singleValueExprs = append(before, l.singleValueExprs...)
	return l
}

func (p *parser) parseExpr() operand { return p.parseOperatorExpr(0) }

func (p *parser) parseSimpleExpr() operand {
	switch literal := p.literalValue; {
	case p.accept(numberToken), p.accept(stringToken):
		return constantOperand(literal)
	case p.accept("nil"):
		return constantOperand(value{})
	case p.accept("true"):
		return constantOperand(boolValue(true))
	case p.accept("false"):
		return constantOperand(boolValue(false))
	case p.accept("function"):
		return p.parseFunctionDef()
	case p.accept("{"):
		return p.parseTableConstructor()
	case p.tokenKind == "..." && !p.scope.isVariadic:
		p.failf("cannot use '...' outside a vararg function")
	case p.accept("..."):
		return multiValueOperand(func(m *vm) int {
			m.pushAll(m.varargs...)
			return len(m.stack) - len(m.varargs)
		})
	}
	return p.parseSuffixedExpr()
}

func (p *parser) parseSuffixedExpr() (o operand) {
	switch {
	case p.tokenKind == nameToken:
		o = p.resolveVariable(p.expect(nameToken))
	case p.accept("("):
		o = p.parseExpr()
		o.pushAllValues, o.assignFunc = nil, nil
		p.expect(")")
	default:
		p.failf("unexpected symbol")
	}
	for ; ; p.incrementSyntaxTreeDepth() {
		switch {
		case p.accept("."):
			o = p.parseFieldAccess(o)
		case p.accept("["):
			o = indexOperand(o, p.parseExpr())
			p.expect("]")
		case p.accept(":"):
			o = p.parseMethodCall(o.evalFunc, o.debugName)
		case p.tokenKind == "(" || p.tokenKind == "{" || p.tokenKind == stringToken:
			o = p.parseCall(o.evalFunc, o.debugName)
		default:
			return o
		}
	}
}

func (p *parser) parseFieldAccess(base operand) operand {
	return indexOperand(base, constantOperand(stringValue(p.expect(nameToken))))
}

func indexOperand(base, index operand) operand {
	container, key, name := base.evalFunc, index.evalFunc, base.debugName
	o := operand{
		debugName:        "field '?'",
		evalFunc:         func(m *vm) value { return m.indexValue(container(m), key(m), name) },
		tableAndKeyExprs: []compiledExpr{container, key},
		assignFunc: func(m *vm, tableAndKey []value, v value) {
			if !tableAndKey[0].isTable() {
				m.throwTypeError("index", tableAndKey[0], name)
			}
			tableAndKey[0].obj.set(m, tableAndKey[1], v)
		},
	}
	if index.constValue.isString() {
		o.debugName = newValueLabel("field", index.constValue.str)
		if base.constValue.isTable() { // libraries are immutable, so look up the field at compile time
			o.evalFunc = constantOperand(base.constValue.obj.get(new(vm), index.constValue)).evalFunc
		}
	}
	return o
}

func (m *vm) indexValue(container, key value, name valueLabel) value {
	if container.isString() {
		container = stringLibrary
	} else if !container.isTable() {
		m.throwTypeError("index", container, name)
	}
	return container.obj.get(m, key)
}

func (p *parser) parseCallArgs() (args exprList, line int) {
	line = p.line
	if p.tokenKind == "{" || p.tokenKind == stringToken {
		return newExprList(p.parseSimpleExpr()), line
	}
	if p.tokenKind == "(" && line != p.prevTokenLine {
		p.failf("ambiguous syntax (function call x new statement)")
	}
	p.expect("(")
	if p.tokenKind != ")" {
		args = p.parseExprList()
	}
	p.expect(")")
	return args, line
}

func (p *parser) parseCall(callee compiledExpr, name valueLabel) operand {
	args, line := p.parseCallArgs()
	return multiValueOperand(func(m *vm) int {
		f, top := callee(m), args.pushValues(m)
		m.line = line
		m.call(f, name, top)
		return top
	})
}

func (p *parser) parseMethodCall(receiver compiledExpr, receiverName valueLabel) operand {
	key := stringValue(p.expect(nameToken))
	name := newValueLabel("method", key.str)
	args, line := p.parseCallArgs()
	return multiValueOperand(func(m *vm) int {
		self := receiver(m)
		m.push(self)
		f, top := m.indexValue(self, key, receiverName), args.pushValues(m)-1
		m.line = line
		m.call(f, name, top)
		return top
	})
}

// A constructorItem is an entry in a table constructor. If it has no key, its values are assigned
// consecutive indexes.
type constructorItem struct {
	key, value    compiledExpr
	pushAllValues func(*vm) int
}

func (p *parser) parseConstructorItem() constructorItem {
	var key operand
	switch {
	case p.accept("["):
		key = p.parseExpr()
		p.expect("]")
	case p.tokenKind == nameToken && p.peek() == "=":
		key = constantOperand(stringValue(p.expect(nameToken)))
	default:
		o := p.parseExpr()
		return constructorItem{value: o.evalFunc, pushAllValues: o.pushAllValues}
	}
	p.expect("=")
	return constructorItem{key: key.evalFunc, value: p.parseExpr().evalFunc}
}

func (p *parser) parseTableConstructor() operand {
	var items []constructorItem
	for more := true; more && p.tokenKind != "}"; more = p.accept(",") || p.accept(";") {
		items = append(items, p.parseConstructorItem())
	}
	p.expect("}")
	return operand{evalFunc: func(m *vm) value {
		t, top := m.newObject("table"), len(m.stack)
		for i, it := range items {
			switch {
			case it.key != nil:
				t.set(m, it.key(m), it.value(m))
			case it.pushAllValues != nil && i == len(items)-1:
				it.pushAllValues(m)
			default:
				m.push(it.value(m))
			}
		}
		for i, v := range m.pop(top) {
			t.set(m, intValue(i+1), v)
		}
		return value{obj: t}
	}}
}
