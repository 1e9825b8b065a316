package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketest"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/cloud"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const rebuiltColumns = "id int32, zone int32, n int64"

// rebuiltPace leaves CPU time for the rebuilds: each write is up to three PUTs to a store on the same cores.
const rebuiltPace = 200 * time.Millisecond

// rebuiltTable is the model of one table. With a primary key it sums n, so that a write which is lost or stored twice shows.
type rebuiltTable struct {
	name    string
	keyed   bool
	random  *rand.Rand
	sums    map[int]int // by id
	written int
	steps   atomic.Int64
}

// nextRows returns rows as id, zone and n, and adds them to the model.
func (m *rebuiltTable) nextRows() (rows [][3]int) {
	for range 1 + m.random.IntN(20) {
		m.written++
		id := m.written
		if m.keyed {
			id = m.random.IntN(300)
		}
		m.sums[id] += m.written
		rows = append(rows, [3]int{id, id % 3, m.written})
	}
	return rows
}

func (m *rebuiltTable) lines() (lines []string) {
	for id, n := range m.sums {
		lines = append(lines, fmt.Sprintf("[%d,%d,%d]", id, id%3, n))
	}
	slices.Sort(lines)
	return lines
}

// write uses the same writers through all rebuilds. It flushes only before a delete, so that batches are in flight at a swap.
func (m *rebuiltTable) write(ctx context.Context, f *fixture, client *tableclient.Client) error {
	options := tableclient.WriterOptions{RetryTimeout: 5 * time.Minute}
	upserts, err := client.NewWriter(f.ctx, m.name, options)
	if err != nil {
		return err
	}
	options.Delete = m.keyed
	deletes, err := client.NewWriter(f.ctx, m.name, options)
	for err == nil && ctx.Err() == nil {
		var texts []string
		for _, row := range m.nextRows() {
			texts = append(texts, fmt.Sprintf("[%d,%d,%d]", row[0], row[1], row[2]))
		}
		err = upserts.Write(arrowtest.Rows(f.t, arrowtest.Schema(rebuiltColumns), strings.Join(texts, " ")))
		if err == nil && m.keyed && m.random.IntN(10) == 0 {
			id := m.random.IntN(300)
			delete(m.sums, id)
			key := arrowtest.Rows(f.t, arrowtest.Schema("id int32, zone int32"), fmt.Sprintf("[%d,%d]", id, id%3))
			err = errors.Join(upserts.Flush(), deletes.Write(key), deletes.Flush())
		}
		m.steps.Add(1)
		time.Sleep(rebuiltPace)
	}
	if err != nil {
		return err
	}
	return errors.Join(upserts.Close(), deletes.Close())
}

func (m *rebuiltTable) produce(ctx context.Context, f *fixture, producer *kgo.Client) (err error) {
	for err == nil && ctx.Err() == nil {
		var records []*kgo.Record
		for _, row := range m.nextRows() {
			value := fmt.Appendf(nil, `{"id":%d,"zone":%d,"n":%d}`, row[0], row[1], row[2])
			records = append(records, &kgo.Record{Topic: m.name, Key: fmt.Append(nil, row[0]), Value: value})
		}
		err = producer.ProduceSync(f.ctx, records...).FirstErr()
		m.steps.Add(1)
		time.Sleep(rebuiltPace)
	}
	return err
}

// nextShape returns the flags of a rebuild.
func (m *rebuiltTable) nextShape(random *rand.Rand) []string {
	flags := []string{"--no-wait", "--output=json", "--buckets=" + strconv.Itoa(1+random.IntN(3))}
	if random.IntN(2) == 0 {
		flags = append(flags, "--type=id=int64")
	}
	key, partitions := "id", ""
	if random.IntN(2) == 0 {
		key, partitions = "zone,id", "zone"
	}
	if m.keyed {
		flags = append(flags, "--primary-key="+key)
	}
	return append(flags, "--partition-by="+partitions)
}

// loadLake returns the status of a load, and the location of the metadata.
func loadLake(ctx context.Context, n *Node, table string) (code int, location string) {
	request, _ := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.HTTPAddr()+"/iceberg/v1/namespaces/default/tables/"+table, nil)
	answer, err := http.DefaultClient.Do(request)
	if err != nil {
		return 0, ""
	}
	defer func() { _ = answer.Body.Close() }()
	var loaded struct {
		Location string `json:"metadata-location"`
	}
	_ = json.NewDecoder(answer.Body).Decode(&loaded) // an error has none
	return answer.StatusCode, loaded.Location
}

// watchNames fails if a table is ever reported as missing. A node that is down may give any other error.
func watchNames(ctx context.Context, f *fixture, client *tableclient.Client, tables []*rebuiltTable) {
	for turn := 0; ctx.Err() == nil; turn++ {
		name := tables[turn%len(tables)].name
		_, err := client.DescribeTable(ctx, name)
		assert.NotEqual(f.t, codes.NotFound, status.Code(err), "%s: %v", name, err)
		code, _ := loadLake(ctx, f.Nodes[turn/len(tables)%len(f.Nodes)], name)
		assert.NotEqual(f.t, http.StatusNotFound, code, name)
		time.Sleep(250 * time.Millisecond) // paces the load
	}
}

func (m *rebuiltTable) check(f *fixture, store objstore.Store) {
	var read []string
	for _, row := range readRows[struct{ ID, Zone, N int }](f, m.name) {
		read = append(read, fmt.Sprintf("[%d,%d,%d]", row.ID, row.Zone, row.N))
	}
	slices.Sort(read)
	require.Equal(f.t, m.lines(), read, m.name)
	var location string
	f.eventually("the lake is current", func() bool {
		_, location = loadLake(f.ctx, f.Nodes[0], m.name)
		return location != ""
	})
	lake := laketest.Open(f.t, store, strings.TrimPrefix(location, "s3://tidemark/"))
	require.Equal(f.t, m.lines(), slices.Sorted(slices.Values(lake.Lines(lake.Current()))), "the lake of %s", m.name)
}

func TestRebuildsKeepEveryRowUnderWritersAnIngestionAndKills(t *testing.T) {
	seed := sweep.Seed(t)
	random := rand.New(rand.NewPCG(seed, 0))
	f := prepare(t, Options{Store: true, Args: quickTimeouts}).startAll()
	f.must(f.AwaitHealthy(f.ctx))
	store, err := cloud.Open(f.ctx, f.StoreURL, cloud.Options{})
	f.must(err)
	defer func() { _ = store.Close() }()
	client, err := tableclient.Dial(f.Nodes[0].FlightAddr() + "," + f.Nodes[1].FlightAddr() + "," + f.Nodes[2].FlightAddr())
	f.must(err)
	defer func() { _ = client.Close() }()

	log, sums, events := &rebuiltTable{name: "log"}, &rebuiltTable{name: "sums", keyed: true}, &rebuiltTable{name: "events", keyed: true}
	tables := []*rebuiltTable{log, sums, events}
	for _, m := range tables {
		m.random = rand.New(rand.NewPCG(random.Uint64(), 0))
		m.sums = map[int]int{}
		args := []string{"table", "create", m.name, "--schema", rebuiltColumns, "--buckets=2", "--lake", "--lake-freshness=1s"}
		if m.keyed {
			args = append(args, "--primary-key=id", "--aggregate=n=sum")
		}
		f.tables(f.Nodes, args...)
		f.tables(f.Nodes, "table", "sync", m.name)
	}
	f.cli("", "topic", "create", "events", "--partitions=3")
	f.tables(f.Nodes, "ingest", "create", "events")
	producer := f.client()

	var load sync.WaitGroup
	ctx, stop := context.WithCancel(f.ctx)
	defer load.Wait()
	defer stop()
	load.Go(func() { assert.NoError(t, log.write(ctx, f, client)) })
	load.Go(func() { assert.NoError(t, sums.write(ctx, f, client)) })
	load.Go(func() { assert.NoError(t, events.produce(ctx, f, producer)) })
	load.Go(func() { watchNames(ctx, f, client, tables) })
	awaitWrites := func() {
		for _, m := range tables {
			before := m.steps.Load()
			f.eventually(m.name+" is written to", func() bool { return t.Failed() || m.steps.Load() > before+10 })
		}
		require.False(t, t.Failed())
	}

	for round := range 4 {
		awaitWrites()
		rebuilds := make([]*protocol.Rebuild, len(tables))
		for i, m := range tables {
			command := "table"
			if m == events && round%2 == 0 {
				command = "ingest"
			}
			args := append([]string{command, "rebuild", m.name}, m.nextShape(random)...)
			t.Log(args)
			f.must(json.Unmarshal([]byte(f.tables(f.Nodes, args...)), &rebuilds[i]))
		}
		if round > 0 {
			time.Sleep(time.Duration(random.IntN(1500)) * time.Millisecond) // chooses the step that the kill interrupts
			killed := f.Nodes[random.IntN(len(f.Nodes))]
			f.must(killed.Kill())
			f.awaitFailover(killed)
			f.must(f.Start(f.ctx, killed))
		}
		for _, started := range rebuilds {
			ended, err := client.AwaitRebuild(f.ctx, started, nil)
			f.must(err)
			require.Equal(t, protocol.RebuildDone, ended.State, "%+v", ended)
			t.Logf("%s: %d done, paused for %d ms", ended.Name, ended.Done, ended.PausedMs)
		}
		f.must(f.AwaitHealthy(f.ctx))
	}
	awaitWrites()
	stop()
	load.Wait()
	f.awaitIngested("events")
	for _, m := range tables {
		m.check(f, store)
	}
}
