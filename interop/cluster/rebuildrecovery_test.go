package cluster

import (
	"context"
	"encoding/json"
	"math/rand/v2"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/objstore/cloud"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func TestRebuildsAndIngestionsGoOnAfterARecoveryFromTheStore(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 0))
	f := prepare(t, Options{Store: true, Args: quickTimeouts}).startAll()
	f.must(f.AwaitHealthy(f.ctx))
	store, err := cloud.Open(f.ctx, f.StoreURL, cloud.Options{})
	f.must(err)
	defer func() { _ = store.Close() }()
	client, err := tableclient.Dial(f.Nodes[0].FlightAddr() + "," + f.Nodes[1].FlightAddr() + "," + f.Nodes[2].FlightAddr())
	f.must(err)
	defer func() { _ = client.Close() }()

	sums := &rebuiltTable{name: "sums"}
	events := &rebuiltTable{name: "events"}
	for _, m := range []*rebuiltTable{sums, events} {
		m.keyed = true
		m.random = rand.New(rand.NewPCG(random.Uint64(), 0))
		m.sums = map[int]int{}
		f.tables(f.Nodes, "table", "create", m.name, "--schema", rebuiltColumns, "--lake", "--primary-key=id", "--aggregate=n=sum")
	}
	f.cli("", "topic", "create", "events", "--partitions=2", "--config", "tidemark.storage=object")
	f.tables(f.Nodes, "ingest", "create", "events")
	producer := f.client()

	var load sync.WaitGroup
	ctx, stop := context.WithCancel(f.ctx)
	defer load.Wait()
	defer stop()
	load.Go(func() { assert.NoError(t, sums.write(ctx, f, client)) })
	load.Go(func() { assert.NoError(t, events.produce(ctx, f, producer)) })
	awaitWrites := func() {
		for _, m := range []*rebuiltTable{sums, events} {
			before := m.steps.Load()
			f.eventually(m.name+" is written to", func() bool { return t.Failed() || m.steps.Load() > before+3 })
		}
	}
	recoverCluster := func() {
		f.loseAllButTheStore()
		f.followManual(1, f.Nodes[0].DataDir())
		f.must(f.Start(f.ctx, f.Nodes...))
	}

	awaitWrites()
	rebuilds := make([]*protocol.Rebuild, 2)
	for i, args := range [][]string{{"table", "rebuild", "sums"}, {"ingest", "rebuild", "events"}} {
		f.must(json.Unmarshal([]byte(f.tables(f.Nodes, append(args, "--buckets=2", "--no-wait", "--output=json")...)), &rebuilds[i]))
	}
	recoverCluster()
	for _, started := range rebuilds {
		ended, err := client.AwaitRebuild(f.ctx, started, nil)
		f.must(err)
		require.Equal(t, protocol.RebuildDone, ended.State, "%+v", ended)
	}
	awaitWrites()
	stop()
	load.Wait()

	for _, names := range [][2]string{{"sums", "aside"}, {"events", "sums"}, {"aside", "events"}} { // a swap would be refused
		_, err := client.RenameTable(f.ctx, names[0], names[1])
		f.must(err)
	}
	sums.name, events.name = events.name, sums.name
	recoverCluster()
	f.awaitIngested("events")
	for _, m := range []*rebuiltTable{sums, events} {
		state, err := client.DescribeRebuild(f.ctx, m.name)
		f.must(err)
		require.Equal(t, protocol.RebuildDone, state.State)
		m.check(f, store)
	}
}
