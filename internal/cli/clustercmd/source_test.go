package clustercmd

import (
	"encoding/json"
	"net"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/clusterstatus"
)

func TestAReportSkipsSilentServersAndComesFromOneNodeThatHasEtcd(t *testing.T) {
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer func() { _ = silent.Close() }()
	server, err := kfake.NewCluster(kfake.NumBrokers(3))
	require.NoError(t, err)
	defer server.Close()
	const connected = 2
	server.ControlKey(kmsg.DescribeCluster.Int16(), func(req kmsg.Request) (kmsg.Response, error, bool) {
		server.KeepControl()
		node := server.CurrentNode()
		status, _ := json.Marshal(clusterstatus.Status{Stale: node != connected, BrokenLinks: []clusterstatus.Link{{From: node, To: 7}}})
		quorum, _ := json.Marshal(clusterstatus.Quorum{Size: 3, MayFail: int(node - connected)})
		resp := req.ResponseKind().(*kmsg.DescribeClusterResponse)
		resp.UnknownTags.Set(kafkaext.StatusTag, status)
		resp.UnknownTags.Set(kafkaext.QuorumTag, quorum)
		return resp, nil, true
	})
	var out strings.Builder
	c := New()
	c.SetOut(&out)
	c.SetArgs([]string{"--server", silent.Addr().String() + "," + server.ListenAddrs()[0]})
	require.NoError(t, c.ExecuteContext(t.Context()))
	require.Contains(t, out.String(), "\nnode 2 cannot reach node 7\n")
	require.Contains(t, out.String(), "3 voters, none may fail")
}
