package clustercmd

import (
	"encoding/json"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/clusterstatus"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/jobapi"
)

// run runs a command against a server that reports a status. With nil it is not a Tidemark cluster.
func run(t *testing.T, status *clusterstatus.Status, args string, jobs ...jobapi.Job) (string, error) {
	server, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(4, "orders"))
	require.NoError(t, err)
	defer server.Close()
	server.ControlKey(kmsg.DescribeCluster.Int16(), func(req kmsg.Request) (kmsg.Response, error, bool) {
		server.KeepControl()
		resp := req.ResponseKind().(*kmsg.DescribeClusterResponse)
		encoded, err := json.Marshal(status)
		resp.UnknownTags.Set(kafkaext.StatusTag, encoded)
		if len(jobs) > 0 {
			encoded, err = json.Marshal(jobapi.Response{List: &jobapi.List{Jobs: jobs}})
			resp.UnknownTags.Set(kafkaext.JobsTag, encoded)
		}
		return resp, err, true
	})
	var out strings.Builder
	c := New()
	c.SilenceUsage = true
	c.SetOut(&out)
	c.SetErr(io.Discard)
	c.SetArgs(append(strings.Fields(args), "--server", server.ListenAddrs()[0]))
	err = c.ExecuteContext(t.Context())
	return out.String(), err
}

func nodes(states ...string) *clusterstatus.Status {
	s := &clusterstatus.Status{}
	for id, state := range states {
		s.Nodes = append(s.Nodes, clusterstatus.Node{ID: int32(id), State: state})
	}
	return s
}

func TestTheVerdictIsHealthyOnlyIfNothingIsWrong(t *testing.T) {
	for want, s := range map[string]clusterstatus.Status{
		"healthy":                              {},
		"healthy, 1 partition moving":          {Reassigning: 1},
		"1 node cannot reach the object store": {Nodes: []clusterstatus.Node{{}, {StoreUnreachable: true}}},
		"1 node not answering":                 {Nodes: []clusterstatus.Node{{}, {Silent: true}}},
		"2 partitions offline":                 {Offline: 2},
		"1 bucket offline":                     {OfflineBuckets: 1},
		"1 partition under-replicated, 1 partition below min.insync.replicas":           {UnderReplicated: 1, UnderMinInSync: 1},
		"the node that answered has lost its lease in etcd, so this may be out of date": {Stale: true},
	} {
		require.Equal(t, want, verdict(&s))
	}
}

func TestOfflinePartitionsAreShownBeforeTheListIsCut(t *testing.T) {
	info := clusterInfo{Health: nodes("active"), Degraded: make([]degraded, 25)}
	info.Degraded[24] = degraded{Topic: "offline", Leader: -1}
	var out strings.Builder
	require.NoError(t, info.printHealth(&out))
	require.Regexp(t, `IN SYNC\noffline `, out.String())
	require.Contains(t, out.String(), "and 5 more")
}

func TestAServerOutsideAClusterIsNotCalledHealthy(t *testing.T) {
	out, err := run(t, nil, "")
	require.NoError(t, err)
	require.Contains(t, out, "1 topic  4 partitions")
	require.NotContains(t, out, "healthy")
	_, err = run(t, nil, "drain 0")
	require.ErrorContains(t, err, "not part of a Tidemark cluster")
}

func TestReplicasGoOnlyToRunningNodesThatAreNotDrained(t *testing.T) {
	status := nodes("active", "fenced", "active", "active")
	status.Nodes[2].Drained = true
	out, err := run(t, status, "rebalance --dry-run")
	require.NoError(t, err)
	require.Regexp(t, `^TOPIC.*\n(orders +\d +0 +3\n){2}$`, out)
	_, err = run(t, status, "rebalance --replicas 3")
	require.ErrorContains(t, err, "2 nodes can take replicas")
	_, err = run(t, nodes("active", "fenced"), "drain 0")
	require.ErrorContains(t, err, "no other node can take over")
	_, err = run(t, status, "remove 7")
	require.ErrorContains(t, err, `no node "7"`)
}

func TestAClusterIsNotHealthyWhileAJobHasAProblem(t *testing.T) {
	for want, list := range map[string]jobapi.List{
		"healthy": {Jobs: []jobapi.Job{{State: jobapi.Paused}}},
		"1 job failing, 1 job in an unknown state": {
			Jobs: []jobapi.Job{{State: jobapi.Unknown}, {State: jobapi.Failing}},
		},
		"2 jobs with problems that you may not describe": {HiddenProblems: 2},
		"the list of jobs may be out of date":            {Stale: true},
	} {
		require.Equal(t, want, verdict(nodes("active"), jobProblems(&list)...))
	}
}

func TestADrainedNodeIsEmptyOnlyWithoutReplicasAndJobs(t *testing.T) {
	require.Equal(t, "is empty", remainder(0, 0))
	require.Equal(t, "leads nothing; it keeps 2 replicas until another node joins", remainder(2, 0))
	require.Contains(t, remainder(0, 1), "leads nothing; it keeps 1 job ")
}
