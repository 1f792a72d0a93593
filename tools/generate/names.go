package main

import (
	"cmp"
	"regexp"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	_ "lockstep/api/lockstep/v1" // registers the descriptors
)

// protocol is the protobuf package prefix, and api is its Go import path.
const protocol, api = "lockstep.v1.", "lockstep/api/lockstep/v1"

// find returns the named protobuf message or enum. It panics if the name is not found.
func find[D protoreflect.Descriptor](name string) D {
	d, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(protocol + name))
	if err != nil {
		panic("the protocol has no " + name)
	}
	return d.(D)
}

// bodiesOf returns the fields in a frame's oneof.
func bodiesOf(frame string) (bodies []protoreflect.FieldDescriptor) {
	all := find[protoreflect.OneofDescriptor](frame + ".body").Fields()
	for i := range all.Len() {
		bodies = append(bodies, all.Get(i))
	}
	return bodies
}

// fullName returns a name such as "Acquire.path".
func fullName(d protoreflect.Descriptor) string {
	return strings.TrimPrefix(string(d.FullName()), protocol)
}

// nameOf returns the history name for a protobuf descriptor.
func nameOf(d protoreflect.Descriptor) string {
	return cmp.Or(renamed[fullName(d)], renamed[string(d.Name())], string(d.Name()))
}

// goName converts a history name to a Go identifier, such as "ttl_ns" to TTL.
func goName(name string) string {
	return camel(strings.TrimSuffix(name, "_ns"), initialisms)
}

// apiName returns the name of a field in package lockstepv1.
func apiName(f protoreflect.FieldDescriptor) string { return camel(string(f.Name()), nil) }

// camel converts a name to CamelCase, using except to override individual parts.
func camel(name string, except map[string]string) (joined string) {
	for part := range strings.SplitSeq(name, "_") {
		joined += cmp.Or(except[part], strings.ToUpper(part[:1])+part[1:])
	}
	return joined
}

// private converts an exported type name to its unexported form.
func private(name string) string {
	if name == strings.ToUpper(name) {
		return strings.ToLower(name)
	}
	return strings.ToLower(name[:1]) + name[1:]
}

var wordBegins = regexp.MustCompile(`([a-z])([A-Z])`)

// wordsOf turns the name of a type into words: SetACL becomes "set acl".
func wordsOf(name string) string { return strings.ToLower(wordBegins.ReplaceAllString(name, "$1 $2")) }
