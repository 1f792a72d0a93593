package main

import (
	"cmp"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"
)

var enumNameOverrides = map[string]string{"acl_set": "permissions set"}

// generateEnums generates enum constants and names. It copies each value's leading comment from lock.proto.
func (p *goPackage) generateEnums() {
	proto, err := os.ReadFile(filepath.Join(p.moduleRoot, "api/lockstep/v1/lock.proto"))
	if err != nil {
		p.recordError("%w", err)
		return
	}
	for _, verb := range []string{"enum", "words"} {
		for _, d := range p.findDirectives(verb) {
			var constants, words sourceBuffer
			typ := d.annotatedType.Name()
			enum := mustFindDescriptor[protoreflect.EnumDescriptor](typ)
			common := strings.TrimSuffix(string(enum.Values().ByNumber(0).Name()), "UNSPECIFIED")
			for i := 1; i < enum.Values().Len(); i++ {
				v := enum.Values().Get(i)
				value := strings.ToLower(strings.TrimPrefix(string(v.Name()), common))
				name := d.arguments + goNameFromHistoryName(value)
				doc := protoComments(proto, string(v.Name()))
				constants.writeLine("%s%s %s = %d", strings.Replace(doc, "//", "// "+name+":", 1), name, typ, v.Number())
				words.writeLine("%s: %q,", name, cmp.Or(enumNameOverrides[value], strings.ReplaceAll(value, "_", " ")))
			}
			if verb == "enum" {
				doc := protoComments(proto, "enum "+typ)
				p.output.writeLine("%sconst (\n%s)\n", doc, &constants)
			}
			p.output.writeLine("var %sNames = []string{\n%s}\n", unexportedName(typ), &words)
		}
	}
}

func protoComments(proto []byte, declaration string) string {
	found := regexp.MustCompile(`(?m)((?:^ *//.*\n)*)^ *` + declaration + ` `).FindSubmatch(proto)
	return string(found[1])
}
