package acledit

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"

	"go.yaml.in/yaml/v4"

	"lockstep/client/admin"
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

// ParseFile parses the output of `lockstep acl -o yaml` or -o json. version is 0 if the file omits it.
func ParseFile(data []byte) (acl admin.ACL, version uint64, err error) {
	decoder := yaml.NewDecoder(bytes.NewReader(data))
	decoder.KnownFields(true)
	var f aclFile
	if err := decoder.Decode(&f); errors.Is(err, io.EOF) {
		return acl, 0, fmt.Errorf("%w is empty: add rules in the format of \"lockstep acl -o yaml\"", ErrInvalidFile)
	} else if err != nil {
		return acl, 0, fmt.Errorf("%w is invalid: %s", ErrInvalidFile, strings.TrimPrefix(err.Error(), "yaml: "))
	}
	acl = admin.ACL{Rules: f.Rules, Quotas: f.Quotas, Revoked: f.Revoked}
	for _, r := range acl.Rules {
		if r.Permissions == 0 {
			return acl, 0, fmt.Errorf("%w grants no permissions to %q on %q: add a field such as \"permissions: acquire,value\"", ErrInvalidFile,
				r.Principal, r.Path)
		}
	}
	return acl, f.Version, nil
}
