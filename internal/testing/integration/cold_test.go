package integration

import (
	"crypto/rand"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/flight"
	"github.com/apache/arrow-go/v18/arrow/flight/flightsql"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/internal/testing/simulation"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
	"github.com/tidemark-io/tidemark/vfs"
)

const coldRoundTrip = 40 * time.Millisecond

// distantStore delays each read of the object store that is kept in a file system.
type distantStore struct {
	vfs.FS
	dir   string
	reads *atomic.Int64
}

func (d distantStore) Open(name string, mode vfs.Mode) (vfs.File, error) {
	if mode == vfs.ReadOnly && strings.Contains(name, d.dir) {
		d.reads.Add(1)
		<-time.After(coldRoundTrip)
	}
	return d.FS.Open(name, mode)
}

// startDistant returns a node, and a function that restarts it and checks that a read then overlaps its requests.
func startDistant(t *testing.T) (f *tableFixture, requireOverlap func(parts int64, read func())) {
	var reads atomic.Int64
	m := nodetest.New(t)
	m.Config.Store = "distant-store"
	m.Wrap = func(local vfs.FS) vfs.FS { return distantStore{FS: local, dir: m.Config.Store, reads: &reads} }
	f = startTablesOn(t, m)
	return f, func(parts int64, read func()) {
		t.Helper()
		f.restart()
		<-time.After(5 * time.Second) // for the client to reconnect, and partitions to open
		reads.Store(0)
		began := time.Now()
		read()
		inSequence := int64(time.Since(began) / coldRoundTrip)
		t.Logf("%d requests, %d in sequence", reads.Load(), inSequence)
		require.GreaterOrEqual(t, reads.Load(), parts/2, "the data is cold")
		require.Less(t, inSequence, reads.Load()/5)
	}
}

func TestCold_ALookupByTimeSearchesItsPartitionsAtOnce(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		const partitions = 80
		f, requireOverlap := startDistant(t)
		connect := func() *kgo.Client {
			client, err := newKafkaClient(kgo.SeedBrokers(f.machine.Addr()), kgo.RecordPartitioner(kgo.ManualPartitioner()))
			require.NoError(t, err)
			t.Cleanup(client.Close)
			return client
		}
		client := connect()
		_, err := kadm.NewClient(client).CreateTopic(f.ctx, partitions, 1, map[string]*string{"tidemark.storage": new("object")}, "t")
		require.NoError(t, err)
		first := time.Now()
		for i := range 2 {
			var records []*kgo.Record
			for p := range int32(partitions) {
				value := make([]byte, 20<<10)
				_, _ = rand.Read(value)
				records = append(records, &kgo.Record{Topic: "t", Partition: p, Value: value, Timestamp: first.Add(time.Duration(i) * time.Second)})
			}
			require.NoError(t, connect().ProduceSync(f.ctx, records...).FirstErr())
			f.restart()
		}
		requireOverlap(partitions, func() {
			found, err := kadm.NewClient(connect()).ListOffsetsAfterMilli(f.ctx, first.UnixMilli()+1, "t")
			require.NoError(t, err)
			require.Len(t, found["t"], partitions)
			found.Each(func(o kadm.ListedOffset) { require.EqualValues(t, 1, o.Offset) })
		})
	})
}

func TestCold_SmallPartitionsAreReadAtOnceAndArriveInOrder(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		const schema, partitions = "day int64, n int64, text string", 150
		f, requireOverlap := startDistant(t)
		f.create(schema, protocol.Options{PartitionBy: []string{"day"}})
		var rows []string
		for day := range partitions {
			text := make([]byte, 10<<10) // so that the object is too large to be read whole
			_, _ = rand.Read(text)
			rows = append(rows, fmt.Sprintf(`[%d,%d,"%x"]`, day, day, text))
		}
		f.write(schema, strings.Join(rows, " "))
		table, err := f.DescribeTable(f.ctx, "t")
		require.NoError(t, err)
		var want []string
		for _, placement := range table.Buckets {
			want = append(want, f.read(tableclient.ReadOptions{Columns: []string{"n"}, Buckets: []protocol.Bucket{placement.Bucket}}))
		}

		requireOverlap(partitions, func() {
			require.Equal(t, strings.Join(want, " "), f.read(tableclient.ReadOptions{Columns: []string{"n"}}))
		})
		requireOverlap(partitions, func() {
			sql := &flightsql.Client{Client: flight.NewClientFromConn(dialFlight(t, f.address), nil)}
			info, err := sql.Execute(f.ctx, "SELECT n FROM t LIMIT 140")
			require.NoError(t, err)
			var got []string
			for _, endpoint := range info.Endpoint {
				require.NoError(t, readTicket(f.ctx, sql.Client, string(endpoint.Ticket.Ticket), func(rows arrow.RecordBatch) {
					got = append(got, arrowtest.Lines(rows)...)
				}))
			}
			require.Equal(t, want[:140], got)
		})
	})
}
