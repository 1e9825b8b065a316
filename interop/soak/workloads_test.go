package soak

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	retentionMs     = 2000
	lakeFreshnessMs = 500
	rowsPerRound    = 20
	// liveRounds is for how many rounds a key of the primary-key table lives.
	liveRounds = 10
)

// workload writes to something of its own, which it creates on the running server.
type workload func(s *soak) writer

// writer is a started workload.
type writer struct {
	// write stores one round of rows, each with a payload.
	write func(round int) error
	// finish deletes whatever retention does not, after the given number of rounds. It may be nil.
	finish func(rounds int) error
}

var workloads = []workload{
	logTable("log", protocol.Options{Buckets: 2, RetentionMs: retentionMs}),
	logTable("sized", protocol.Options{RetentionBytes: 64 << 10}),
	logTable("partitioned", protocol.Options{PartitionBy: []string{"shard"}, RetentionMs: retentionMs}),
	logTable("hourly", protocol.Options{PartitionBy: []string{"hour(ts)"}, RetentionMs: retentionMs}),
	logTable("lake", protocol.Options{RetentionMs: 2 * retentionMs, Lake: true, LakeFreshnessMs: lakeFreshnessMs, LogRetentionMs: lakeFreshnessMs}),
	primaryKeyTable("keyed", protocol.Options{}),
	primaryKeyTable("keyed_lake", protocol.Options{Lake: true, LakeFreshnessMs: lakeFreshnessMs}),
	topic("object", map[string]string{"tidemark.storage": "object"}),
	topic("tiered", map[string]string{
		"remote.storage.enable": "true", "segment.ms": "500", "local.retention.ms": "500", "file.delete.delay.ms": "500",
	}),
}

// marker begins every payload, so that a search of the store finds rows in any uncompressed format.
const marker = "soak-payload:"

func payload() string {
	random := make([]byte, 200)
	_, _ = rand.Read(random)
	return marker + hex.EncodeToString(random)
}

var schema = arrow.NewSchema([]arrow.Field{
	{Name: "id", Type: arrow.PrimitiveTypes.Int64},
	{Name: "shard", Type: arrow.PrimitiveTypes.Int64},
	{Name: "ts", Type: arrow.FixedWidthTypes.Timestamp_ms},
	{Name: "payload", Type: arrow.BinaryTypes.String},
}, nil)

// writeRound writes a round's rows and waits until they are durable. Their time advances by an hour every ten rounds.
func writeRound(w *tableclient.Writer, round int) error {
	b := array.NewRecordBuilder(memory.DefaultAllocator, schema)
	defer b.Release()
	at := time.Date(2026, 1, 1, 0, 6*round, 0, 0, time.UTC)
	for i := range rowsPerRound {
		b.Field(0).(*array.Int64Builder).Append(int64(round*rowsPerRound + i))
		b.Field(1).(*array.Int64Builder).Append(int64(i % 3))
		b.Field(2).(*array.TimestampBuilder).Append(arrow.Timestamp(at.UnixMilli()))
		b.Field(3).(*array.StringBuilder).Append(payload())
	}
	rows := b.NewRecordBatch()
	defer rows.Release()
	if err := w.Write(rows); err != nil {
		return err
	}
	return w.Flush()
}

func (s *soak) newWriter(table string, deletes bool) *tableclient.Writer {
	w, err := s.tables.NewWriter(s.ctx, table, tableclient.WriterOptions{Compression: "none", Delete: deletes})
	require.NoError(s, err)
	s.Cleanup(func() { _ = w.Close() })
	return w
}

func logTable(name string, options protocol.Options) workload {
	return func(s *soak) writer {
		_, err := s.tables.CreateTable(s.ctx, name, schema, options)
		require.NoError(s, err)
		// Writers come and go, which buckets must forget. One writer would also keep a stream open to hundreds of partitions.
		started := writer{write: func(round int) error {
			w, err := s.tables.NewWriter(s.ctx, name, tableclient.WriterOptions{Compression: "none"})
			if err != nil {
				return err
			}
			return errors.Join(writeRound(w, round), w.Close())
		}}
		if options.RetentionMs == 0 {
			started.finish = func(int) error { return s.tables.DropTable(s.ctx, name) }
		}
		return started
	}
}

// primaryKeyTable inserts new keys and deletes old ones.
func primaryKeyTable(name string, options protocol.Options) workload {
	options.PrimaryKey, options.RetentionMs = []string{"id"}, retentionMs
	return func(s *soak) writer {
		_, err := s.tables.CreateTable(s.ctx, name, schema, options)
		require.NoError(s, err)
		return keyWriter(s.newWriter(name, false), s.newWriter(name, true))
	}
}

func keyWriter(upserts, deletes *tableclient.Writer) writer {
	return writer{
		write: func(round int) error {
			if err := writeRound(upserts, round); err != nil {
				return err
			}
			return writeRound(deletes, round-liveRounds)
		},
		finish: func(rounds int) error {
			for round := rounds - liveRounds; round < rounds; round++ {
				if err := writeRound(deletes, round); err != nil {
					return err
				}
			}
			return nil
		},
	}
}

func topic(name string, settings map[string]string) workload {
	return func(s *soak) writer {
		configs := map[string]*string{"retention.ms": new(fmt.Sprint(retentionMs))}
		for key, value := range settings {
			configs[key] = &value
		}
		_, err := kadm.NewClient(s.kafka).CreateTopic(s.ctx, 2, 1, configs, name)
		require.NoError(s, err)
		return writer{write: func(int) error {
			records := make([]*kgo.Record, rowsPerRound)
			for i := range records {
				records[i] = &kgo.Record{Topic: name, Key: []byte{byte(i)}, Value: []byte(payload())}
			}
			return s.kafka.ProduceSync(s.ctx, records...).FirstErr()
		}}
	}
}
