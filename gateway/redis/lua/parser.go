package lua

// A parser turns tokens into Go functions.
type parser struct {
	lexer
	scope   *scope
	visible map[string]*variable
	nesting int
	height  int // of the highest tree of Go functions since the last enter
}

func (p *parser) accept(kind string) bool {
	if p.kind != kind {
		return false
	}
	p.advance()
	return true
}

func (p *parser) expect(kind string) (spelling string) {
	spelling = p.spelling
	if !p.accept(kind) {
		p.failf("'%s' expected", kind)
	}
	return spelling
}

func (p *parser) peek() (kind string) {
	ahead := p.lexer
	ahead.advance()
	return ahead.kind
}

func (p *parser) names() []string {
	names := []string{p.expect(nameToken)}
	for p.accept(",") {
		names = append(names, p.expect(nameToken))
	}
	return names
}

// enter begins a level of nesting. Its result is for leave.
func (p *parser) enter() (outerHeight int) {
	p.nesting++
	if p.nesting > maxNesting {
		p.failf("chunk has too many syntax levels")
	}
	outerHeight, p.height = p.height, 0
	return outerHeight
}

func (p *parser) leave(outerHeight int) {
	p.grow()
	p.nesting--
	p.height = max(p.height, outerHeight)
}

// grow counts a Go function that calls those before it.
func (p *parser) grow() {
	p.height++
	if p.height > maxHeight {
		p.failf("expression has a chain of more than %d operations", maxHeight)
	}
}

// price returns the steps for the tokens of the present statement, without those of its blocks.
// A statement pays for them at once, so that plain expressions need not count.
func (p *parser) price() int { return 1 + p.tokens/tokensPerStep }
