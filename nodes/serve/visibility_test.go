package serve

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/prototext"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine/authz"
)

func TestStatusHidesTheClientCountOfEachCA(t *testing.T) {
	st := new(lockstepv1.Status)
	require.NoError(t, prototext.Unmarshal([]byte("clients: 7 certificates { cas { clients: 7 } }"), st))
	visibilityFilter{}.filterStatus(st)
	assert.NotContains(t, prototext.Format(st), "7")
}

func TestACLWithoutRulesHidesOtherPrincipals(t *testing.T) {
	list := authz.ACL{Passwords: []authz.Password{{ID: "1", Principal: "other"}}}
	assert.Empty(t, visibilityFilter{principal: "tenant"}.filterACL(list).Passwords)
	assert.Equal(t, list, visibilityFilter{isOperator: true}.filterACL(list))
}
