package soak

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	// The limit is the smallest for which the shares add up, and the cap is the container that it is nine tenths of.
	memoryLimit = 512 << 20
	memoryCap   = memoryLimit * 10 / 9

	// Each client sends batches of about 8 MiB, all at once. Together those of one round are half of the limit.
	clientsEach  = 8
	rowsPerBatch = 19_000
)

const borrowedBytes = "tidemark_tablet_kv_borrowed_bytes"

func startLimited(t *testing.T) *soak {
	return start(t, []string{fmt.Sprint("--memory-limit=", memoryLimit), "--log-level=warn"})
}

func TestEverythingAtOnceStaysWithinAContainer(t *testing.T) {
	everythingAtOnce(t, startLimited(t))
}

func TestKeysReturnBorrowedMemoryWhenTopicsAndScansBegin(t *testing.T) {
	const batchRows, maxBatches = 2000, 1000
	s := startLimited(t)
	_, err := s.tables.CreateTable(s.ctx, "cached", schema, protocol.Options{PrimaryKey: []string{"id"}})
	require.NoError(t, err)
	payloads := slices.Repeat([]string{payload()}, batchRows) // so that the changelog leaves its caches idle
	var borrowed float64
	for batch := 0; borrowed < memoryLimit/4; batch += 10 {
		require.Less(t, batch, maxBatches, "only %.0f bytes were borrowed", borrowed)
		require.NoError(t, s.writeLarge("cached", batch, 10, payloads))
		borrowed = s.metrics()[borrowedBytes]
	}

	// The scans also keep the table open, so that only the pressure can make it return memory.
	var (
		done  atomic.Bool
		scans errgroup.Group
	)
	scans.Go(func() error { return s.queryUntil(s.ctx, "cached", &done) })
	everythingAtOnce(t, s)
	left := s.metrics()[borrowedBytes]
	done.Store(true)
	require.NoError(t, scans.Wait())
	t.Logf("borrowed: %.0f MiB before, %.0f after", borrowed/(1<<20), left/(1<<20))
	require.Less(t, left, borrowed)
	require.NotContains(t, s.server.Output(), "too much for its memory limit")
}

// everythingAtOnce writes and reads topics and tables, and checks the peak of memory. MEMORY_ROUNDS=20 makes it write ten times as much.
func everythingAtOnce(t *testing.T, s *soak) {
	rounds, err := strconv.Atoi(cmp.Or(os.Getenv("MEMORY_ROUNDS"), "2"))
	require.NoError(t, err, "MEMORY_ROUNDS")
	lake := protocol.Options{Buckets: 2, Lake: true, LakeFreshnessMs: lakeFreshnessMs}
	keyed := lake
	keyed.PrimaryKey = []string{"id"}
	for name, options := range map[string]protocol.Options{"log": lake, "keyed": keyed} {
		_, err := s.tables.CreateTable(s.ctx, name, schema, options)
		require.NoError(t, err)
	}
	for name, storage := range map[string]string{"events": "disk", "object": "object"} {
		_, err := kadm.NewClient(s.kafka).CreateTopic(s.ctx, 2, 1, map[string]*string{"tidemark.storage": &storage}, name)
		require.NoError(t, err)
	}
	_, err = s.tables.CreateIngestion(s.ctx, protocol.CreateIngestion{
		IngestionSpec: protocol.IngestionSpec{Name: "events", Topic: "events", Table: "ingested", Format: "json"},
	})
	require.NoError(t, err)

	payloads := make([]string, rowsPerBatch)
	for i := range payloads {
		payloads[i] = payload()
	}
	var written atomic.Bool
	readers, ctx := errgroup.WithContext(s.ctx)
	for _, table := range []string{"log", "keyed"} {
		readers.Go(func() error { return s.queryUntil(ctx, table, &written) })
	}
	var writers errgroup.Group
	for client := range clientsEach {
		for _, table := range []string{"log", "keyed"} {
			writers.Go(func() error { return s.writeLarge(table, client*rounds, rounds, payloads) })
		}
		for _, topic := range []string{"events", "object"} {
			writers.Go(func() error { return s.produceLarge(topic, rounds, payloads) })
		}
	}
	err = writers.Wait()
	written.Store(true)
	require.NoError(t, cmp.Or(err, readers.Wait()))

	for _, table := range []string{"log", "keyed"} {
		_, err := s.tables.SyncTable(s.ctx, table)
		require.NoError(t, err)
	}
	for _, table := range []string{"log", "keyed", "ingested"} {
		require.EventuallyWithT(t, func(t *assert.CollectT) {
			rows, err := s.tables.Count(s.ctx, table, "")
			require.NoError(t, err)
			require.EqualValues(t, clientsEach*rounds*rowsPerBatch, rows, table)
		}, patience, 200*time.Millisecond)
	}

	s.requirePeakWithinCap()
}

func (s *soak) requirePeakWithinCap() {
	// The kernel keeps the peak, so no sample can miss it. A container at its cap drops the pages of the program's file first.
	peak := s.statusBytes("VmHWM") - s.statusBytes("RssFile")
	s.Logf("peak: %d MiB of %d", peak>>20, memoryCap>>20)
	require.Less(s, peak, memoryCap)
}

func (s *soak) statusBytes(field string) int {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", s.server.PID()))
	require.NoError(s, err)
	kib, err := strconv.Atoi(regexp.MustCompile(field + `:\s*(\d+)`).FindStringSubmatch(string(status))[1])
	require.NoError(s, err)
	return kib << 10
}

func largeBatch(number int, payloads []string) arrow.RecordBatch {
	b := array.NewRecordBuilder(memory.DefaultAllocator, schema)
	defer b.Release()
	for i, text := range payloads {
		b.Field(0).(*array.Int64Builder).Append(int64(number*len(payloads) + i))
		b.Field(1).(*array.Int64Builder).Append(int64(i % 100))
		b.Field(2).(*array.TimestampBuilder).Append(0)
		b.Field(3).(*array.StringBuilder).Append(text)
	}
	return b.NewRecordBatch()
}

func (s *soak) writeLarge(table string, first, batches int, payloads []string) error {
	w, err := s.tables.NewWriter(s.ctx, table, tableclient.WriterOptions{Compression: "none"})
	if err != nil {
		return err
	}
	for i := 0; i < batches && err == nil; i++ {
		err = w.Write(largeBatch(first+i, payloads))
	}
	return cmp.Or(err, w.Close())
}

func (s *soak) produceLarge(topic string, batches int, payloads []string) error {
	client, err := kgo.NewClient(kgo.SeedBrokers(s.server.Addr()), kgo.ProducerBatchCompression(kgo.NoCompression()))
	if err != nil {
		return err
	}
	defer client.Close()
	for range batches {
		records := make([]*kgo.Record, len(payloads))
		for i, text := range payloads {
			records[i] = &kgo.Record{Topic: topic, Value: []byte(`{"payload":"` + text + `"}`)}
		}
		if err := client.ProduceSync(s.ctx, records...).FirstErr(); err != nil {
			return err
		}
	}
	return nil
}

// queryUntil reads a table again and again, with a filter that no statistics help with.
func (s *soak) queryUntil(ctx context.Context, table string, done *atomic.Bool) error {
	pace := time.NewTicker(time.Second)
	defer pace.Stop()
	for ; !done.Load(); <-pace.C {
		r, err := s.tables.Read(ctx, table, tableclient.ReadOptions{Filter: "shard = 50"})
		if err != nil {
			return err
		}
		for r.Next() {
			continue
		}
		if err := cmp.Or(r.Err(), r.Close()); err != nil {
			return err
		}
	}
	return nil
}
