package clustercmd

import (
	"encoding/json"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kfake"
)

func TestDeleteRemovesOnlyWhatIsSelectedAndOnlyWithExecute(t *testing.T) {
	server, err := kfake.NewCluster(kfake.NumBrokers(1))
	require.NoError(t, err)
	defer server.Close()
	try := func(args string) (string, error) {
		var out strings.Builder
		c := NewACL()
		c.SetOut(&out)
		c.SetErr(io.Discard)
		c.SetArgs(append(strings.Fields(args), "--output", "json", "--server", server.ListenAddrs()[0]))
		err := c.ExecuteContext(t.Context())
		return out.String(), err
	}
	// run returns the permission and the host of each ACL that a command prints.
	run := func(args string) (acls []string) {
		out, err := try(args)
		require.NoError(t, err, args)
		var rows []struct{ Permission, Host string }
		require.NoError(t, json.Unmarshal([]byte(out), &rows))
		for _, row := range rows {
			acls = append(acls, strings.ToLower(row.Permission)+" "+row.Host)
		}
		return acls
	}
	run("allow bob read --topic orders --host 192.0.2.1,192.0.2.2")
	run("deny bob read --topic orders")

	require.Len(t, run("delete bob"), 3)
	_, err = try("delete bob --topic= --execute")
	require.ErrorContains(t, err, "--topic is empty")
	require.Equal(t, []string{"allow 192.0.2.1"}, run("delete bob --host 192.0.2.1 --execute"))
	require.Equal(t, []string{"allow 192.0.2.2"}, run("delete bob --permission allow --execute"))
	require.Equal(t, []string{"deny *"}, run("list"))
}
