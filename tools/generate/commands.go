package main

import (
	"cmp"
	"fmt"
	"go/types"
	"slices"
	"strconv"
	"strings"
)

// numbered describes an engine command or result struct and the number that identifies it when encoded.
type numbered struct {
	name   string
	number int
	fields []*types.Var
	// request is true if the struct's first field is a Request. That field is not included in fields.
	request bool
}

// numbered returns the structs annotated with the given directive, sorted by number.
func (p *goPackage) numbered(verb string) (all []numbered) {
	for _, d := range p.directives(verb) {
		number, err := strconv.Atoi(d.text)
		if err != nil || d.of == nil {
			p.fail("%v: the directive must specify a number and be followed by a struct", p.positions.Position(d.at))
			continue
		}
		n := numbered{name: d.of.Name(), number: number, fields: fieldsIn(d.of.Type())}
		n.request = n.fields[0].Name() == "Request"
		if n.request {
			n.fields = n.fields[1:]
		}
		all = append(all, n)
	}
	slices.SortStableFunc(all, func(a, b numbered) int { return cmp.Compare(a.number, b.number) })
	return all
}

// commands generates the command kinds, encodings and dispatch switches. A handler is a method of Engine,
// or of one of its parts, that takes the command and returns a Result. Request handlers also take the
// session as their first argument.
func (p *goPackage) commands() {
	var kinds, words, makers, bodies, own, requests source
	methods := p.methodsOf("Engine")
	for _, part := range []string{"rateLimiter", "runRecords"} { // each is both a type and a field of Engine
		for signature, names := range p.methodsOf(part) {
			for _, name := range names {
				methods[signature] = append(methods[signature], part+"."+name)
			}
		}
	}
	for _, c := range p.numbered("command") {
		kinds.line("Kind%s CommandKind = %d", c.name, c.number)
		words.line("Kind%s: %q,", c.name, wordsOf(c.name))
		makers.line("Kind%[1]s: func() Command { return new(%[1]s) },", c.name)
		bodies.line("case *%s:\nreturn %s", c.name, p.encoding(c))
		p.text.line("// Kind returns Kind%[1]s.\nfunc (*%[1]s) Kind() CommandKind { return Kind%[1]s }\n", c.name)
		cases, signature, arguments := &requests, "*session *"+c.name+" Result", "s, v"
		if !c.request {
			cases = &own
			signature = "*" + c.name + " Result"
			arguments = "v"
			p.text.line("func (*%s) header() *Request { return nil }\n", c.name)
		}
		if len(methods[signature]) != 1 {
			p.fail("one method of Engine must have the signature %s, but %v have it", signature, methods[signature])
			continue
		}
		cases.line("case *%s:\nreturn e.%s(%s)", c.name, methods[signature][0], arguments)
	}
	p.text.line("// The kinds of commands. The struct of the same name describes each.\nconst (\n%s)\n", &kinds)
	p.text.line("var commandKindNames = []string{\n%s}\n\nvar newCommand = [...]func() Command{\n%s}\n", &words, &makers)
	p.closedSwitch("body encodes a command without its request header", "(x codec) body(v Command) codec", &bodies, "x")
	p.closedSwitch("dispatchSessionless executes a command that has no Request",
		"(e *Engine) dispatchSessionless(v Command) Result", &own, "nil")
	p.closedSwitch("dispatchRequest executes a request that its principal may make",
		"(e *Engine) dispatchRequest(s *session, v Command) Result", &requests, "nil")
}

// responds generates the kind numbers and encodings for results that are cached for retries.
func (p *goPackage) responds() {
	var makers, bodies source
	for _, r := range p.numbered("response") {
		p.text.line("func (*%s) cachedKind() cachedResultKind { return %d }\n", r.name, r.number)
		if r.number != 0 {
			makers.line("%d: func() Result { return new(%s) },", r.number, r.name)
			bodies.line("case *%s:\nreturn %s", r.name, p.encoding(r))
		}
	}
	p.text.line("var newCachedResult = [...]func() Result{\n%s}\n", &makers)
	p.closedSwitch("cachedResultBody encodes an answer without its kind", "(x codec) cachedResultBody(v Result) codec", &bodies, "x")
}

// closedSwitch generates a method that switches on the type of its parameter v and treats unknown
// types as a bug.
func (p *goPackage) closedSwitch(doc, signature string, cases *source, otherwise string) {
	p.text.line("// %s.\nfunc %s {\nswitch v := v.(type) {\n%sdefault:", doc, signature, cases)
	p.text.line("panicOnBug(%q, v)\nreturn %s\n}\n}\n", "%T is an unknown type", otherwise)
}

// encoding returns the expression that encodes struct v with codec x. It uses the codec method named
// after the struct if there is one, and otherwise encodes the fields in order.
func (p *goPackage) encoding(n numbered) string {
	if slices.Contains(p.methodsOf("codec")["*"+n.name+" codec"], private(n.name)) {
		return "x." + private(n.name) + "(v)"
	}
	var calls strings.Builder
	for _, f := range n.fields {
		typ := types.TypeString(f.Type(), func(*types.Package) string { return "" })
		if method := encoders[typ]; method != "" {
			fmt.Fprintf(&calls, ".%s(&v.%s)", method, f.Name())
		} else if base := f.Type().Underlying().String(); encoders[base] != "" {
			fmt.Fprintf(&calls, ".%s((*%s)(&v.%s))", encoders[base], base, f.Name())
		} else {
			p.fail("the codec has no method for %s.%s", n.name, f.Name())
		}
	}
	return "x" + calls.String()
}

// encoders maps types to codec methods. Unlisted types use the method for their underlying type.
var encoders = map[string]string{
	"uint8": "byte", "uint32": "uint32", "uint64": "uint", "int64": "int", "bool": "bool", "string": "string", "[32]byte": "hash",
	"SessionID": "session", "OwnerID": "owner", "WaiterID": "waiter", "Token": "token", "Version": "version",
	"Duration": "duration", "LogTime": "logTime", "Position": "position", "ACL": "accessList", "[]LockRequest": "lockRequests",
	"[]KeyChange": "keyChanges", "Range": "pathRange", "Clusters": "clusters", "Table": "table", "[]CopiedValue": "copiedValues",
	"[]RateLimit": "rateLimits",
}
