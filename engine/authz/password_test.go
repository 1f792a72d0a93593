package authz_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"lockstep/engine/authz"
)

func TestPasswordNetworks(t *testing.T) {
	p := authz.Password{Networks: []string{"10.1.0.0/16", "fe80::/10"}}
	for address, want := range map[string]bool{
		"10.1.2.3:80": true, "10.1.2.3": true, "[::ffff:10.1.2.3]:80": true, "[fe80::1%eth0]:80": true, "fe80::1": true,
		"10.2.0.0:80": false, "[::1]:80": false, "": false, "10.1.2.3.example.com:80": false,
	} {
		assert.Equal(t, want, p.UsableFrom(address), address)
		assert.True(t, new(authz.Password).UsableFrom(address), address)
	}
}

func TestInvalidPasswordEntriesAreRejected(t *testing.T) {
	acceptAnyName := func(string) error { return nil }
	for want, spoil := range map[string]func(*authz.Password){
		"12 hexadecimal digits": func(p *authz.Password) { p.ID = "0123456x89ab" },
		"32-byte hash":          func(p *authz.Password) { p.Hash[0] = 0 },
		"may set only the ID":   func(p *authz.Password) { p.Revoke = true },
		`invalid principal ""`:  func(p *authz.Password) { p.Principal = "" },
		"an exact name":         func(p *authz.Password) { p.Principal = "ci-*" },
		"reserved for nodes":    func(p *authz.Password) { p.Principal = "node/n1" },
		"single line":           func(p *authz.Password) { p.Note = "a\nb" },
		"at most 256 bytes":     func(p *authz.Password) { p.Note += "x" },
		"9999":                  func(p *authz.Password) { p.Expires = 1 << 40 },
		"17, maximum 16":        func(p *authz.Password) { p.Networks = append(p.Networks, "::/0") },
		"without host bits":     func(p *authz.Password) { p.Networks[0] = "10.0.0.1/8" },
	} {
		list := authz.ACL{Passwords: []authz.Password{{
			ID: "0123456789ab", Hash: [32]byte{1}, Principal: "ci", Note: strings.Repeat("x", authz.MaxPasswordNoteBytes),
			Networks: slices.Repeat([]string{"10.0.0.0/8"}, authz.MaxPasswordNetworks),
		}}}
		assert.NoError(t, list.Validate(acceptAnyName))
		spoil(&list.Passwords[0])
		assert.ErrorContains(t, list.Validate(acceptAnyName), want)
	}
}

func TestPasswordsAreBounded(t *testing.T) {
	var changes []authz.Password
	for i := range authz.MaxEntries + 1 {
		changes = append(changes, authz.Password{ID: fmt.Sprintf("%012x", i), Hash: [32]byte{1}, Principal: "ci"})
	}
	full, _ := new(authz.ACL).WithChange(&authz.ACL{Passwords: changes[1:]})
	assert.Len(t, full.Passwords, authz.MaxEntries)
	_, err := new(authz.ACL).WithChange(&authz.ACL{Passwords: changes})
	assert.ErrorContains(t, err, "limit of 1024 passwords")
}
