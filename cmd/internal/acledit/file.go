package acledit

import (
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v4"

	"lockstep/client/admin"
	"lockstep/engine/authz"
	"lockstep/internal/configfile"
)

// MaxFileBytes is the maximum size of an ACL file. It allows for an export with a full list of revocations.
const MaxFileBytes = 16 << 20

// These limits reject an unrelated data file before it is decoded. The YAML library compares every pair
// of keys in a mapping, and allocates an error for every invalid list entry.
const (
	maxMappingKeys = 64
	maxListEntries = authz.MaxRevokedIDs + authz.MaxRevokedNames + 2 // "*" and "node/*" are not counted
)

// ErrInvalidFile is wrapped by all errors about an unusable ACL file.
var ErrInvalidFile = errors.New("the ACL file")

// aclFile mirrors the output of `lockstep acl -o yaml`. ParseFile ignores the informational fields.
type aclFile struct {
	Rules     []admin.AccessRule
	Quotas    []admin.Quota
	Revoked   []admin.RevokedCertificate
	Version   uint64
	Principal string
	Operator  bool
}

// integerFields lists the keys of aclFile, at any depth, whose values are integers.
var integerFields = []string{"version", "sessions", "locks", "waiters", "watches", "requests", "priority_below", "limiters", "runs"}

// ParseFile parses the output of `lockstep acl -o yaml` or -o json. version is 0 if the file omits it.
func ParseFile(data []byte) (acl admin.ACL, version uint64, err error) {
	if len(data) > MaxFileBytes {
		return acl, 0, fmt.Errorf("%w is larger than %d MiB", ErrInvalidFile, MaxFileBytes>>20)
	}
	root, err := configfile.ParseYAMLDocument("", joinSurrogatePairs(data))
	if err != nil {
		return acl, 0, fmt.Errorf("%w%w", ErrInvalidFile, err) // err continues the sentence
	}
	if root == nil || isNull(root) {
		return acl, 0, fmt.Errorf("%w is empty: add rules in the format of \"lockstep acl -o yaml\"", ErrInvalidFile)
	}
	if err := normalizeValues(root); err != nil {
		return acl, 0, newInvalidFileError(err)
	}
	var f aclFile
	if err := root.Load(&f, yaml.WithKnownFields()); err != nil {
		return acl, 0, newInvalidFileError(err)
	}
	acl = admin.ACL{Rules: f.Rules, Quotas: f.Quotas, Revoked: f.Revoked}
	for _, r := range acl.Rules {
		if r.Permissions == 0 {
			return acl, 0, fmt.Errorf("%w grants no permissions to %q on %q: add a field such as \"permissions: acquire,value\"", ErrInvalidFile,
				r.Principal, r.Path)
		}
	}
	if max(len(acl.Rules), len(acl.Quotas)) > authz.MaxEntries { // comparing it with the current ACL would be slow
		return acl, 0, newInvalidFileError(ToAuthzList(acl).Validate(func(string) error { return nil }))
	}
	return acl, f.Version, nil
}

// surrogatePairPattern matches an escaped surrogate pair, or an escaped backslash, which does not start one.
var surrogatePairPattern = regexp.MustCompile(`(?i)\\ud[89ab]..\\ud[c-f]..|\\\\`)

// joinSurrogatePairs rewrites the JSON escape \ud83d\udd12, which YAML rejects, as \U0001f512.
func joinSurrogatePairs(data []byte) []byte {
	if !json.Valid(data) {
		return data
	}
	return surrogatePairPattern.ReplaceAllFunc(data, func(escape []byte) []byte {
		var char string
		_ = json.Unmarshal(fmt.Appendf(nil, `"%s"`, escape), &char) // the document is valid
		return []byte(strings.Trim(strconv.QuoteToASCII(char), `"`))
	})
}

func newInvalidFileError(cause error) error {
	if all, ok := errors.AsType[*yaml.LoadErrors](cause); ok { // a generated file repeats its mistake in every entry
		cause = &yaml.LoadErrors{Errors: all.Errors[:1]}
	}
	return fmt.Errorf("%w is invalid: %s", ErrInvalidFile, strings.TrimPrefix(cause.Error(), "yaml: "))
}

func isNull(n *yaml.Node) bool { return n.ShortTag() == "!!null" }

// normalizeValues corrects or rejects the values under n that the YAML library would misread. It skips
// empty list entries, and reads 010 as 8, 1.000 as 1, and a missing number as 0, which removes a quota.
func normalizeValues(n *yaml.Node) (err error) {
	switch {
	case n.Kind == yaml.MappingNode && len(n.Content) > 2*maxMappingKeys:
		return fmt.Errorf("line %d: more than %d keys in one mapping", n.Line, maxMappingKeys)
	case len(n.Content) > maxListEntries:
		return fmt.Errorf("line %d: more than %d entries in one list", n.Line, maxListEntries)
	}
	for i, child := range n.Content {
		switch {
		case n.Kind == yaml.SequenceNode && isNull(child):
			err = fmt.Errorf("line %d: the list entry is empty", child.Line)
		case n.Kind == yaml.MappingNode && i%2 == 1 && slices.Contains(integerFields, n.Content[i-1].Value):
			n.Content[i], err = toDecimalNode(n.Content[i-1], child)
		case n.Kind == yaml.MappingNode && i%2 == 1 && n.Content[i-1].Value == "permissions" && child.Kind == yaml.SequenceNode:
			err = fmt.Errorf(`line %d: permissions must be one string, such as "read,acquire", not a list`, child.Line)
		default:
			err = normalizeValues(child)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// toDecimalNode returns a replacement for the value of an integer field. An explicit null is kept.
func toDecimalNode(key, value *yaml.Node) (*yaml.Node, error) {
	if value.Kind == yaml.AliasNode {
		value = value.Alias
	}
	if isNull(value) && value.Value != "" {
		return value, nil
	}
	n, err := strconv.ParseUint(strings.ReplaceAll(value.Value, "_", ""), 10, 64)
	if err != nil {
		return nil, fmt.Errorf("line %d: %s must be a whole number, such as 1000, not %.40q", key.Line, key.Value, value.Value)
	}
	return &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!int", Value: strconv.FormatUint(n, 10), Line: value.Line, Column: value.Column}, nil
}
