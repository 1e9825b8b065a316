package node_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"google.golang.org/grpc"

	"github.com/tidemark-io/tidemark/internal/base/network"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/jobapi"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/internal/service/table/logstats"
	"github.com/tidemark-io/tidemark/internal/testing/simulation"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

var textColumns = arrowtest.Schema("n int64, s string, unused int64")

// withBadOffset returns a batch with a valid checksum, one of whose texts ends far outside its buffer.
func withBadOffset(t *testing.T, isKeyed bool) arrowbatch.Batch {
	var changes []byte
	if isKeyed {
		changes = bytes.Repeat([]byte{arrowbatch.Insert}, logstats.ZoneRows)
	}
	rows := arrowtest.Rows(t, textColumns, strings.Repeat(`[1,"seventh",1] `, logstats.ZoneRows))
	b, err := arrowbatch.Encode(arrowbatch.Header{WriterID: -1, Sequence: -1}, rows, changes, arrowbatch.None)
	require.NoError(t, err)
	const crcAt, coveredFrom = 25, 29
	binary.LittleEndian.PutUint32(b[bytes.Index(b, []byte{14, 0, 0, 0, 21, 0, 0, 0}):], 1<<30)
	binary.LittleEndian.PutUint32(b[crcAt:], crc32.Checksum(b[coveredFrom:], crc32.MakeTable(crc32.Castagnoli)))
	return b
}

// malformedRig is a node with the sound table "good", and the table "bad" whose log begins with a malformed batch.
type malformedRig struct {
	*testing.T
	ctx     context.Context
	machine *nodetest.Machine
	tables  *tableclient.Client
	kafka   *kgo.Client
}

// runWithMalformedBatch runs a test before and after a restart, and requires each time that the other table works.
func runWithMalformedBatch(t *testing.T, options protocol.Options, test func(r *malformedRig, isRestarted bool)) {
	simulation.Run(t, func(t *testing.T) {
		r := &malformedRig{T: t, ctx: t.Context(), machine: nodetest.New(t)}
		r.machine.Config.Tables.Flight.Listen = nodetest.FreePort()
		r.start()
		options.Buckets = 1
		_, err := r.tables.CreateTable(r.ctx, "good", textColumns, options)
		require.NoError(t, err)
		bad, err := r.tables.CreateTable(r.ctx, "bad", textColumns, options)
		require.NoError(t, err)
		id := meta.BucketID{Table: meta.TableID(bad.ID), Partition: meta.NoPartition}
		require.NoError(t, r.machine.Node().AppendUnchecked(r.ctx, id, withBadOffset(t, options.PrimaryKey != nil)))

		test(r, false)
		r.useGoodTable(options.Lake)
		r.machine.Stop()
		r.start()
		test(r, true)
		r.useGoodTable(options.Lake)
	})
}

func (r *malformedRig) start() {
	dial := func(ctx context.Context, address string) (net.Conn, error) { return network.Dial(ctx, "tcp", address) }
	tables, err := tableclient.Dial(r.machine.Start().Addrs().Flight.String(), grpc.WithContextDialer(dial))
	require.NoError(r, err)
	r.Cleanup(func() { _ = tables.Close() })
	r.tables = tables
	r.kafka, err = kgo.NewClient(kgo.SeedBrokers(r.machine.Addr()), kgo.Dialer(network.Dial))
	require.NoError(r, err)
	r.Cleanup(r.kafka.Close)
}

func (r *malformedRig) useGoodTable(hasLake bool) {
	w, err := r.tables.NewWriter(r.ctx, "good", tableclient.WriterOptions{})
	require.NoError(r, err)
	require.NoError(r, errors.Join(w.Write(arrowtest.Rows(r.T, textColumns, `[1,"a",1]`)), w.Close()))
	count, err := r.tables.Count(r.ctx, "good", "s = 'a'")
	require.NoError(r, err)
	require.Positive(r, count)
	if hasLake {
		_, err = r.tables.SyncTable(r.ctx, "good")
		require.NoError(r, err)
	}
}

// problems returns the jobs with a problem after some minutes, each as "KIND NAME: REASON".
func (r *malformedRig) problems() string {
	<-time.After(2*time.Minute + time.Second)
	answer, err := jobapi.Call(r.ctx, r.kafka, jobapi.Request{ProblemsOnly: true})
	require.NoError(r, err)
	var lines []string
	for _, job := range answer.List.Jobs {
		lines = append(lines, job.Kind+" "+job.Name+": "+job.Reason)
	}
	return strings.Join(lines, "\n")
}

func TestAMalformedBatchFailsOnlyTheReadsAndStatisticsOfItsTable(t *testing.T) {
	runWithMalformedBatch(t, protocol.Options{}, func(r *malformedRig, isRestarted bool) {
		_, err := r.tables.Count(r.ctx, "bad", "s like '%x%'")
		require.ErrorContains(r, err, "may be malformed")
		count, err := r.tables.Count(r.ctx, "bad", "n = 1")
		require.NoError(r, err)
		require.EqualValues(r, logstats.ZoneRows, count)
		require.Regexp(r, `^statistics default.bad: .*offsets 0 to 4095 cannot be decoded.*$`, r.problems())
		if isRestarted {
			require.NoError(r, r.tables.DropTable(r.ctx, "bad"))
			require.Empty(r, r.problems())
		}
	})
}

func TestAMalformedBatchFailsOnlyTheLakeOfItsTable(t *testing.T) {
	runWithMalformedBatch(t, protocol.Options{Lake: true, LakeFreshnessMs: 1000}, func(r *malformedRig, _ bool) {
		problems := r.problems()
		require.Regexp(r, `lake default.bad: .*before offset 4096 may be malformed`, problems)
		require.NotContains(r, problems, "good")
	})
}

func TestAMalformedBatchFailsOnlyTheRebuildAndPurgeOfItsTable(t *testing.T) {
	runWithMalformedBatch(t, protocol.Options{}, func(r *malformedRig, isRestarted bool) {
		if !isRestarted {
			widen := protocol.Schema{Schema: arrowtest.Schema("s large_string")}
			_, err := r.tables.AlterTable(r.ctx, "bad", protocol.Alteration{Drop: []string{"unused"}, Widen: widen})
			require.NoError(r, err)
			_, err = r.tables.PurgeTable(r.ctx, "bad")
			require.ErrorContains(r, err, "rewriting offsets 0 to 4095")
			_, err = r.tables.RebuildTable(r.ctx, protocol.RebuildTable{Name: "bad", Buckets: 2})
			require.NoError(r, err)
		}
		require.Regexp(r, `rebuild default.bad: .*(malformed|internal error)`, r.problems())
	})
}

func TestAMalformedChangeTakesOnlyItsBucketOffline(t *testing.T) {
	runWithMalformedBatch(t, protocol.Options{PrimaryKey: []string{"n"}}, func(r *malformedRig, isRestarted bool) {
		ctx, cancel := context.WithTimeout(r.ctx, 5*time.Second)
		defer cancel()
		r.kafka.AddConsumeTopics("default.bad")
		require.Empty(r, r.kafka.PollRecords(ctx, 1).Records())
		r.kafka.PurgeTopicsFromConsuming("default.bad")
		if isRestarted {
			_, err := r.tables.Count(r.ctx, "bad", "s = 'a'")
			require.ErrorContains(r, err, "changelog at offset 0")
			require.Regexp(r, `default.bad: bucket 0 is offline: .*changelog at offset 0`, r.problems())
		}
	})
}
