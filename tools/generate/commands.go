package main

import (
	"cmp"
	"fmt"
	"go/types"
	"slices"
	"strconv"
	"strings"
)

// wireStruct describes an engine command or result struct and the number that identifies it when encoded.
type wireStruct struct {
	name       string
	typeNumber int
	fields     []*types.Var
	// hasRequestHeader is true if the struct's first field is a Request. That field is not included in fields.
	hasRequestHeader bool
}

// wireStructs returns the structs annotated with the given directive, sorted by number.
func (p *goPackage) wireStructs(verb string) (all []wireStruct) {
	for _, d := range p.findDirectives(verb) {
		number, err := strconv.Atoi(d.arguments)
		if err != nil || d.annotatedType == nil {
			p.recordError("%v: the directive must specify a number and be followed by a struct", p.fileSet.Position(d.pos))
			continue
		}
		n := wireStruct{name: d.annotatedType.Name(), typeNumber: number, fields: structFields(d.annotatedType.Type())}
		n.hasRequestHeader = n.fields[0].Name() == "Request"
		if n.hasRequestHeader {
			n.fields = n.fields[1:]
		}
		all = append(all, n)
	}
	slices.SortStableFunc(all, func(a, b wireStruct) int { return cmp.Compare(a.typeNumber, b.typeNumber) })
	return all
}

// generateCommands generates the command kinds, encodings and dispatch switches. A handler is a method of Engine,
// or of one of its parts, that takes the command and returns a Result. Request handlers also take the
// session as their first argument.
func (p *goPackage) generateCommands() {
	var kinds, words, constructors, bodies, own, requests sourceBuffer
	methods := p.methodsBySignature("Engine")
	for _, part := range []string{"rateLimiter", "runStore"} { // each is both a type and a field of Engine
		for signature, names := range p.methodsBySignature(part) {
			for _, name := range names {
				methods[signature] = append(methods[signature], part+"."+name)
			}
		}
	}
	for _, c := range p.wireStructs("command") {
		kinds.writeLine("Kind%s CommandKind = %d", c.name, c.typeNumber)
		words.writeLine("Kind%s: %q,", c.name, splitCamelCase(c.name))
		constructors.writeLine("Kind%[1]s: func() Command { return new(%[1]s) },", c.name)
		bodies.writeLine("case *%s:\nreturn %s", c.name, p.formatEncodeExpr(c))
		p.output.writeLine("// Kind returns Kind%[1]s.\nfunc (*%[1]s) Kind() CommandKind { return Kind%[1]s }\n", c.name)
		cases, signature, arguments := &requests, "*session *"+c.name+" Result", "s, v"
		if !c.hasRequestHeader {
			cases = &own
			signature = "*" + c.name + " Result"
			arguments = "v"
			p.output.writeLine("func (*%s) header() *Request { return nil }\n", c.name)
		}
		if len(methods[signature]) != 1 {
			p.recordError("one method of Engine must have the signature %s, but %v have it", signature, methods[signature])
			continue
		}
		cases.writeLine("case *%s:\nreturn e.%s(%s)", c.name, methods[signature][0], arguments)
	}
	p.output.writeLine("// The kinds of commands. The struct of the same name describes each.\nconst (\n%s)\n", &kinds)
	p.output.writeLine("var commandKindNames = []string{\n%s}\n\nvar newCommand = [...]func() Command{\n%s}\n", &words, &constructors)
	p.writeTypeSwitch("body encodes a command without its request header", "(x codec) body(v Command) codec", &bodies, "x")
	p.writeTypeSwitch("dispatchSessionless executes a command that has no Request",
		"(e *Engine) dispatchSessionless(v Command) Result", &own, "nil")
	p.writeTypeSwitch("dispatchRequest executes a request that its principal may make",
		"(e *Engine) dispatchRequest(s *session, v Command) Result", &requests, "nil")
}

// generateResults generates the kind numbers and encodings for results that are cached for retries.
func (p *goPackage) generateResults() {
	var constructors, bodies sourceBuffer
	for _, r := range p.wireStructs("response") {
		p.output.writeLine("func (*%s) cachedKind() cachedResultKind { return %d }\n", r.name, r.typeNumber)
		if r.typeNumber != 0 {
			constructors.writeLine("%d: func() Result { return new(%s) },", r.typeNumber, r.name)
			bodies.writeLine("case *%s:\nreturn %s", r.name, p.formatEncodeExpr(r))
		}
	}
	p.output.writeLine("var newCachedResult = [...]func() Result{\n%s}\n", &constructors)
	p.writeTypeSwitch("cachedResultBody encodes an answer without its kind", "(x codec) cachedResultBody(v Result) codec", &bodies, "x")
}

// writeTypeSwitch generates a method that switches on the type of its parameter v and treats unknown
// types as a bug.
func (p *goPackage) writeTypeSwitch(doc, signature string, cases *sourceBuffer, otherwise string) {
	p.output.writeLine("// %s.\nfunc %s {\nswitch v := v.(type) {\n%sdefault:", doc, signature, cases)
	p.output.writeLine("panicOnBug(%q, v)\nreturn %s\n}\n}\n", "%T is an unknown type", otherwise)
}

// formatEncodeExpr returns the expression that encodes struct v with codec x. It uses the codec method named
// after the struct if there is one, and otherwise encodes the fields in order.
func (p *goPackage) formatEncodeExpr(n wireStruct) string {
	if slices.Contains(p.methodsBySignature("codec")["*"+n.name+" codec"], unexportedName(n.name)) {
		return "x." + unexportedName(n.name) + "(v)"
	}
	var calls strings.Builder
	for _, f := range n.fields {
		typ := types.TypeString(f.Type(), func(*types.Package) string { return "" })
		if method := codecMethodsByType[typ]; method != "" {
			fmt.Fprintf(&calls, ".%s(&v.%s)", method, f.Name())
		} else if base := f.Type().Underlying().String(); codecMethodsByType[base] != "" {
			fmt.Fprintf(&calls, ".%s((*%s)(&v.%s))", codecMethodsByType[base], base, f.Name())
		} else {
			p.recordError("the codec has no method for %s.%s", n.name, f.Name())
		}
	}
	return "x" + calls.String()
}

// codecMethodsByType maps types to codec methods. Unlisted types use the method for their underlying type.
var codecMethodsByType = map[string]string{
	"uint8": "byte", "uint32": "uint32", "uint64": "uint", "int64": "int", "bool": "bool", "string": "string", "[32]byte": "hash",
	"SessionID": "session", "OwnerID": "owner", "WaiterID": "waiter", "Token": "token", "Version": "version",
	"Duration": "duration", "LogTime": "logTime", "Position": "position", "ACL": "acl", "[]LockRequest": "lockRequests",
	"[]KeyChange": "keyChanges", "Range": "pathRange", "Clusters": "clusters", "Table": "table", "[]CopiedValue": "copiedValues",
	"[]RateLimit": "rateLimits",
}
