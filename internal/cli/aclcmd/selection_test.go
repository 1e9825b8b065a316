package aclcmd

import (
	"testing"

	"github.com/stretchr/testify/require"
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
