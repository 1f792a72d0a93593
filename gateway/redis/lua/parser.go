package lua

// A parser turns tokens into Go functions.
type parser struct {
	lexer
	scope           *funcScope
	visibleLocals   map[string]*localVariable
	nestingDepth    int
	syntaxTreeDepth int // of the tallest tree of compiled functions since the last enterNestingLevel
}

func (p *parser) accept(kind string) bool {
	if p.tokenKind != kind {
		return false
	}
	p.nextToken()
	return true
}

func (p *parser) expect(kind string) (lexeme string) {
	lexeme = p.lexeme
	if !p.accept(kind) {
		p.failf("'%s' expected", kind)
	}
	return lexeme
}

func (p *parser) peek() (kind string) {
	ahead := p.lexer
	ahead.nextToken()
	return ahead.tokenKind
}

func (p *parser) parseNameList() []string {
	names := []string{p.expect(nameToken)}
	for p.accept(",") {
		names = append(names, p.expect(nameToken))
	}
	return names
}

// enterNestingLevel begins a nesting level. The caller passes the result to leaveNestingLevel.
func (p *parser) enterNestingLevel() (outerHeight int) {
	p.nestingDepth++
	if p.nestingDepth > maxNestingDepth {
		p.failf("chunk has too many syntax levels")
	}
	outerHeight, p.syntaxTreeDepth = p.syntaxTreeDepth, 0
	return outerHeight
}

func (p *parser) leaveNestingLevel(outerHeight int) {
	p.incrementSyntaxTreeDepth()
	p.nestingDepth--
	p.syntaxTreeDepth = max(p.syntaxTreeDepth, outerHeight)
}

func (p *parser) incrementSyntaxTreeDepth() {
	p.syntaxTreeDepth++
	if p.syntaxTreeDepth > maxSyntaxTreeDepth {
		p.failf("expression has a chain of more than %d operations", maxSyntaxTreeDepth)
	}
}

// statementStepCost returns the number of steps to charge for the current statement, based on its
// token count excluding nested blocks. The steps are charged up front so that simple expressions
// need no accounting.
func (p *parser) statementStepCost() int { return 1 + p.unchargedTokenCount/tokensPerStep }
