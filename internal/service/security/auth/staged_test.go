package auth

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAStagedTableHasTheRightsOfItsTarget(t *testing.T) {
	const suffix = "__dbt_0123456789abcdef"
	rule := func(permission Permission, pattern PatternType, name string) ACL {
		return ACL{TopicResource, name, pattern, "User:a", "*", Read, permission}
	}
	denied := sessionUnder(rule(Allow, Prefixed, "marts."), rule(Deny, Literal, "marts.pay"))
	require.True(t, denied.Allowed(Read, Topic("marts.sales"+suffix)))
	require.False(t, denied.Allowed(Read, Topic("marts.pay"+suffix)))
	require.False(t, denied.Allowed(Read, Topic("marts.pay"+suffix+suffix)))

	ofSimilarNames := sessionUnder(rule(Allow, Prefixed, "marts.pay_"))
	require.False(t, ofSimilarNames.Allowed(Read, Topic("marts.pay"+suffix)))

	unprotected := sessionUnder(ACL{TopicResource, "marts.pay", Literal, "User:b", "*", Read, Allow})
	unprotected.Authorizer.AllowUnprotected = true
	require.False(t, unprotected.Allowed(Read, Topic("marts.pay"+suffix)))

	allowed := sessionUnder(rule(Allow, Literal, "marts.pay"), rule(Allow, Literal, "marts."), rule(Allow, Literal, "pay"))
	require.True(t, allowed.Allowed(Read, Topic("marts.pay"+suffix)))
	for _, other := range []string{"pay" + suffix, "marts." + suffix, "marts.pay__dbt_tmp", "marts.pay__dbt_0123456z89abcdef", "marts.pay" + suffix + "0"} {
		require.False(t, allowed.Allowed(Read, Topic(other)), other)
	}
}
