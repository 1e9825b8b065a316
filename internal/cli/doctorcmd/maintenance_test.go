package doctorcmd

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/jobapi"
	"github.com/tidemark-io/tidemark/internal/node/config"
)

func TestTheDoctorNamesMaintenanceThatFailsOnAnotherNode(t *testing.T) {
	server, err := kfake.NewCluster(kfake.NumBrokers(1))
	require.NoError(t, err)
	defer server.Close()
	failing := jobapi.Status{State: jobapi.Failing, Reason: "prices-0: no space left"}
	list := &jobapi.List{Jobs: []jobapi.Job{
		{Kind: "compaction", Name: "prices", Node: 3, Status: failing}, {Kind: "ingestion", Name: "orders", Node: 2, Status: failing},
	}}
	server.ControlKey(kmsg.DescribeCluster.Int16(), func(req kmsg.Request) (kmsg.Response, error, bool) {
		resp := req.ResponseKind().(*kmsg.DescribeClusterResponse)
		encoded, err := json.Marshal(jobapi.Response{List: list})
		resp.UnknownTags.Set(kafkaext.JobsTag, encoded)
		return resp, err, true
	})
	findings := examineKafka(t.Context(), []config.Listener{{Listen: server.ListenAddrs()[0]}})
	require.Equal(t, warn("maintenance", "compaction of prices keeps failing on node 3: prices-0: no space left"), findings[len(findings)-1])
}
