package jobs

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/base/failing"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/jobapi"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/placement"
	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
)

// testCluster is the nodes 1 to 3, which share their metadata and have one kind of job. Each worker lags by its node's id.
type testCluster struct {
	view       *meta.State
	catchUpErr error
	listers    map[int32]*Lister
	runners    map[int32]*Runner[string, idleWorker]
	// silent nodes do not answer, and old ones ignore the request.
	silent, old map[int32]bool
	requests    atomic.Int32
}

type idleWorker struct{}

func (idleWorker) Run(ctx context.Context) error {
	<-ctx.Done()
	return nil
}

func startCluster(t *testing.T, assigned map[string]Assignment) *testCluster {
	c := &testCluster{view: meta.Empty(), listers: map[int32]*Lister{}, runners: map[int32]*Runner[string, idleWorker]{}}
	for id := int32(1); id <= 3; id++ {
		c.apply(t, meta.RegisterNode{Node: id, ExpectedEpoch: -1})
		c.apply(t, meta.AnnounceLevel{Node: id, Level: meta.LevelCluster})
		c.apply(t, meta.RaiseLevel{Level: meta.LevelCluster, Nodes: []int32{id}})
		c.apply(t, meta.RegisterBroker{NodeEpoch: 1, Broker: meta.Broker{ID: id, Kafka: []string{"h:1"}}})
		c.setState(t, id, meta.BrokerActive)
		runner := NewRunner(id, supervisor.Options{}, Kind[string, idleWorker]{
			Name:   "view",
			Assign: func(*meta.State) (map[string]Assignment, error) { return assigned, nil },
			Start:  func(*meta.State, string, *supervisor.Job) (idleWorker, error) { return idleWorker{}, nil },
			Describe: func(ctx context.Context, _ *meta.State, name string) (Description, error) {
				if name == "corrupt" {
					return Description{}, errors.New("invalid JSON")
				}
				d := OfTopics(ctx, name, name)
				if name == "finished" {
					d.Status.State = jobapi.Done
				}
				return d, nil
			},
			Measure: func(context.Context, idleWorker) jobapi.Status {
				return jobapi.Status{Records: new(int64(id))}
			},
		})
		require.NoError(t, runner.Reconcile(t.Context(), c.view))
		t.Cleanup(func() { require.NoError(t, runner.Close(context.Background())) })
		c.runners[id] = runner
		c.listers[id] = NewLister(id, c, func(node int32) kmsg.Requestor { return testPeer{cluster: c, node: node} }, Tables{}, runner)
	}
	synctest.Wait()
	return c
}

func (c *testCluster) apply(t *testing.T, command meta.Command) {
	view, results := c.view.Apply(c.view.Index()+1, meta.Entry{Commands: []meta.Command{command}})
	require.NoError(t, results[0].Err())
	c.view = view
}

func (c *testCluster) setState(t *testing.T, id int32, state meta.BrokerState) {
	b, _ := c.view.Broker(id)
	c.apply(t, meta.SetBrokerState{Node: id, Epoch: b.Epoch, State: state})
}

func (c *testCluster) View() *meta.State                                        { return c.view }
func (c *testCluster) CatchUp(context.Context) error                            { return c.catchUpErr }
func (c *testCluster) WaitApplied(context.Context, uint64) (*meta.State, error) { return c.view, nil }

// list returns node 1's list as "NAME STATE LAG REASON".
func (c *testCluster) list(t *testing.T, problemsOnly bool) (lines []string) {
	list, err := c.listers[1].List(t.Context(), problemsOnly)
	require.NoError(t, err)
	for _, job := range list.Jobs {
		lag, _ := json.Marshal(job.Records)
		lines = append(lines, fmt.Sprintf("%s %s %s %q", job.Name, job.State, lag, job.Reason))
	}
	return lines
}

type testPeer struct {
	cluster *testCluster
	node    int32
}

func (p testPeer) Request(ctx context.Context, carrier kmsg.Request) (kmsg.Response, error) {
	p.cluster.requests.Add(1)
	resp := kmsg.NewPtrDescribeClusterResponse()
	switch {
	case p.cluster.silent[p.node]:
		<-ctx.Done()
		return nil, ctx.Err()
	case p.cluster.old[p.node]:
		return resp, nil
	}
	var req jobapi.Request
	carrier.(*kmsg.DescribeClusterRequest).UnknownTags.Each(func(_ uint32, value []byte) { _ = json.Unmarshal(value, &req) })
	answer, err := p.cluster.listers[p.node].Handle(ctx, req)
	encoded, _ := json.Marshal(answer)
	resp.UnknownTags.Set(kafkaext.JobsTag, encoded)
	return resp, err
}

func TestAJobIsRunningOnlyIfAllItsNodesSaySo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, map[string]Assignment{"a": {Owner: 1}, "b": {Owner: 2}, "c": {Owner: 3}, "all": {Owner: 1, OnAllNodes: true}})
		require.Equal(t, []string{`a running 1 ""`, `all running 6 ""`, `b running 2 ""`, `c running 3 ""`}, c.list(t, false))
		require.Empty(t, c.list(t, true))

		c.silent = map[int32]bool{2: true}
		const silence = `unknown null "node 2 cannot be asked: context deadline exceeded"`
		require.Equal(t, []string{`a running 1 ""`, "all " + silence, "b " + silence, `c running 3 ""`}, c.list(t, false))

		_, job, _ := c.runners[3].Find("all")
		job.Report("partition 4", errors.New("no space"))
		require.Equal(t, []string{`all failing null "partition 4: no space"`, "b " + silence}, c.list(t, true))

		c.setState(t, 2, meta.BrokerFenced)
		c.old = map[int32]bool{3: true}
		const upgrade = `unknown null "node 3 cannot be asked: listing jobs needs Tidemark 0.6.0 or later"`
		require.Equal(t, []string{"all " + upgrade, `b unknown null "node 2 is not running"`, "c " + upgrade}, c.list(t, true))
	})
}

func TestAFinishedJobStaysDoneWhileItsNodeIsDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, map[string]Assignment{"finished": {Owner: 2}})
		c.setState(t, 2, meta.BrokerFenced)
		require.Equal(t, []string{`finished done null ""`}, c.list(t, false))
	})
}

func TestJobsThatNoNodeRunsAreCountedEverywhere(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, map[string]Assignment{"corrupt": {Owner: 1}, "ownerless": {Owner: supervisor.NoOwner}, "b": {Owner: 2}, "c": {Owner: 3}})
		c.setState(t, 2, meta.BrokerFenced)
		require.Equal(t, []string{
			`b unknown null "node 2 is not running"`, `corrupt failing null "invalid JSON"`, `ownerless failing null "no node can run it"`,
		}, c.list(t, true))
		for node, want := range map[int32]map[string]int{1: {"failing": 2, "unknown": 1}, 3: {"failing": 1, "unknown": 1, "running": 1}} {
			counts := map[string]int{}
			c.listers[node].Count(func(_, state string, jobs int) {
				if jobs > 0 {
					counts[state] = jobs
				}
			})
			require.Equal(t, want, counts)
		}
	})
}

func TestAListCostsOneRequestForEachNodeAndIdleJobsNoWorker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		assigned := map[string]Assignment{}
		for i := range 1000 {
			assigned[fmt.Sprint("busy", i)] = Assignment{Owner: 2}
			assigned[fmt.Sprint("idle", i)] = Assignment{Owner: 3, Idle: true}
		}
		c := startCluster(t, assigned)
		require.Empty(t, c.runners[3].Workers())
		require.Len(t, c.list(t, false), 2000)
		require.EqualValues(t, 2, c.requests.Load())
	})
}

func TestAListHasTheFailingMaintenanceOfANodeWithoutJobs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, nil)
		var tracker failing.Tracker
		c.listers[3] = NewLister(3, c, c.listers[3].peer, Tables{Maintenance: &tracker})
		for range 2 {
			tracker.Report(failing.OfPartition(failing.Retention, "orders-0"), time.Minute, errors.New("denied"))
			<-time.After(time.Minute)
		}
		require.Equal(t, []string{`orders failing null "orders-0, since 2000-01-01T00:00:00Z: denied"`}, c.list(t, true))
	})
}

func TestAListSaysIfItMayBeIncomplete(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, map[string]Assignment{"totals": {Owner: 1}})
		c.catchUpErr = errors.New("no quorum")
		list, err := c.listers[1].List(t.Context(), true)
		require.NoError(t, err)
		require.True(t, list.Stale)
		require.Equal(t, []string{`totals unknown null "node 1 cannot reach etcd, or etcd has no quorum"`}, c.list(t, false))
	})
}

func TestAnOutageOfTheStoreIsTheReasonOfTheJobsThatItHoldsUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, map[string]Assignment{"a": {Owner: 1}, "b": {Owner: 2}, "finished": {Owner: 2}})
		c.apply(t, placement.StoreReport{FailingSince: 1}.Command(2))
		const failing = `b failing %s "node 2 cannot reach the object store"`
		require.Equal(t, []string{`a running 1 ""`, fmt.Sprintf(failing, "2"), `finished done 2 ""`}, c.list(t, false))
		require.Equal(t, []string{fmt.Sprintf(failing, "null")}, c.list(t, true))
	})
}

func TestANodesLoadHasAJobUntilItsWorkerHasReturned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		assigned := map[string]Assignment{"moves": {Owner: 1}, "stays": {Owner: 1}, "paused": {Owner: 1, Idle: true}}
		c := startCluster(t, assigned)
		load := func() jobapi.Load {
			resp, err := c.listers[1].Handle(t.Context(), jobapi.Request{Load: true})
			require.NoError(t, err)
			return *resp.Load
		}
		require.Equal(t, jobapi.Load{Owned: 2}, load())
		assigned["moves"] = Assignment{Owner: 2}
		require.Equal(t, jobapi.Load{Owned: 1, Leaving: 1}, load())
		require.NoError(t, c.runners[1].Reconcile(t.Context(), c.view))
		synctest.Wait()
		require.Equal(t, jobapi.Load{Owned: 1}, load())
	})
}
