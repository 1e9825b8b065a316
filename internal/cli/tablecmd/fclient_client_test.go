package tablecmd_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/cli/fclient"
)

func TestTheHostsOfAProfileAreTriedAfterThisMachineUnlessAnAddressIsNamed(t *testing.T) {
	profile := []string{"a.example:9092", "[::1]:9093", "c.example"}
	require.Equal(t, []string{"127.0.0.1:9123", "a.example:9123,[::1]:9123,c.example:9123"}, fclient.Candidates("", profile))
	require.Equal(t, []string{"d.example:9123,e.example:1"}, fclient.Candidates("grpc://d.example, e.example:1", profile))
	require.Equal(t, []string{"127.0.0.1:9123"}, fclient.Candidates("", nil))
	require.Equal(t, []string{"127.0.0.1:9123"}, fclient.Candidates("", []string{"127.0.0.1:9092", "127.0.0.1:9093"}))
}
