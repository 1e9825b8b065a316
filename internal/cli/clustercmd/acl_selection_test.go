package clustercmd

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

func TestATableIsNamedAsTheServerChecksIt(t *testing.T) {
	for table, want := range map[string]string{
		"orders": "default.orders", "sales.*": "sales.*", "kafka.payroll": "payroll", "kafka.a.b": "a.b", "kafka.pay*": "pay*",
	} {
		got, err := tableResource(table)
		require.NoError(t, err)
		require.Equal(t, want, got)
	}
	for _, table := range []string{"*", "kafka.*", "kafka."} {
		_, err := tableResource(table)
		require.ErrorContains(t, err, "--topic '*'")
	}
}

func TestNoACLIsCreatedForANameThatCannotExist(t *testing.T) {
	deny := func(f selectionFlags) error {
		s, err := f.parse([]string{"bob", "read"})
		require.NoError(t, err, "existing ones can still be listed and deleted")
		_, err = s.expand(auth.Deny)
		return err
	}
	for _, name := range []string{" payroll", "payroll\r", "a;b", "pay?", "p*y", "sales/*"} {
		require.ErrorContains(t, deny(selectionFlags{topics: []string{name}}), "matches nothing", name)
		require.ErrorContains(t, deny(selectionFlags{tables: []string{name}}), "matches nothing", name)
	}
	require.NoError(t, deny(selectionFlags{topics: []string{"*", "a-B_1.*"}, tables: []string{"sales.*"}, groups: []string{"a b"}}))
}

func TestUserNamesThatAreProbablyMistakesAreNoticed(t *testing.T) {
	for user, want := range map[string]bool{
		"user:bob": true, "Group:ops": true, "bob ": true, "svc-*": true, "bob": false, "*": false, "user": false, "CN=a b,O=c": false,
	} {
		require.Equal(t, want, looksMistyped(user), user)
	}
}

func TestAnOperationThatAppliesToNoResourceIsRefused(t *testing.T) {
	s, err := (&selectionFlags{groups: []string{"billing"}}).parse([]string{"bob", "read,write"})
	require.NoError(t, err)
	_, err = s.expand(auth.Allow)
	require.ErrorContains(t, err, "applies to none")
}
