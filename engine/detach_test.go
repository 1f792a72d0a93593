package engine

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"lockstep/engine/authz"
)

func TestDetachKeepsRulesButNoCredentialsOrRoutes(t *testing.T) {
	e := New(DefaultConfig(1))
	e.Attach("production", "a")
	assert.False(t, e.Routes().Serves("/x"))
	shop := authz.Rule{Principal: "shop", Path: "/shop", Permissions: authz.Acquire}
	e.acl = &acl{List: authz.List{
		Rules:     []authz.Rule{{Principal: "operator", Path: "/", Permissions: authz.Read}, shop},
		Revoked:   []authz.Revoked{{Principal: "operator"}},
		Passwords: []authz.Password{{ID: "0123456789ab", Principal: "shop"}},
	}}
	e.Detach("operator")
	assert.Nil(t, e.Routes())
	list, _ := e.ACL()
	assert.Equal(t, authz.List{Rules: []authz.Rule{{Principal: "operator", Path: "/", Permissions: authz.Admin}, shop}}, list)
}
