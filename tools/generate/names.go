package main

import (
	"cmp"
	"regexp"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	_ "lockstep/api/lockstep/v1" // registers the descriptors
)

const protoPackagePrefix, apiImportPath = "lockstep.v1.", "lockstep/api/lockstep/v1"

func mustFindDescriptor[D protoreflect.Descriptor](name string) D {
	d, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(protoPackagePrefix + name))
	if err != nil {
		panic("the protocol has no " + name)
	}
	return d.(D)
}

func frameBodyFields(frame string) (bodies []protoreflect.FieldDescriptor) {
	all := mustFindDescriptor[protoreflect.OneofDescriptor](frame + ".body").Fields()
	for i := range all.Len() {
		bodies = append(bodies, all.Get(i))
	}
	return bodies
}

// qualifiedProtoName returns a name such as "Acquire.path".
func qualifiedProtoName(d protoreflect.Descriptor) string {
	return strings.TrimPrefix(string(d.FullName()), protoPackagePrefix)
}

func historyNameFromProto(d protoreflect.Descriptor) string {
	return cmp.Or(historyNameOverrides[qualifiedProtoName(d)], historyNameOverrides[string(d.Name())], string(d.Name()))
}

// goNameFromHistoryName converts a history name to a Go identifier, such as "ttl_ns" to TTL.
func goNameFromHistoryName(name string) string {
	return toCamelCase(strings.TrimSuffix(name, "_ns"), initialisms)
}

// apiFieldName returns the name of a field in package lockstepv1.
func apiFieldName(f protoreflect.FieldDescriptor) string { return toCamelCase(string(f.Name()), nil) }

// toCamelCase converts a name to CamelCase, using except to override individual parts.
func toCamelCase(name string, except map[string]string) (joined string) {
	for part := range strings.SplitSeq(name, "_") {
		joined += cmp.Or(except[part], strings.ToUpper(part[:1])+part[1:])
	}
	return joined
}

func unexportedName(name string) string {
	if name == strings.ToUpper(name) {
		return strings.ToLower(name)
	}
	return strings.ToLower(name[:1]) + name[1:]
}

var wordBoundaryPattern = regexp.MustCompile(`([a-z])([A-Z])`)

// splitCamelCase turns the name of a type into words: SetACL becomes "set acl".
func splitCamelCase(name string) string {
	return strings.ToLower(wordBoundaryPattern.ReplaceAllString(name, "$1 $2"))
}
