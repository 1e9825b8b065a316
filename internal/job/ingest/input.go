package ingest

import (
	"context"
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/job/rowscan"
	"github.com/tidemark-io/tidemark/internal/job/tablejob"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// input is the topic of a definition. The table service finds topics by name, so input checks that the name is still that topic's.
type input struct{ worker *worker }

func (in input) topic() (*meta.Topic, error) {
	if topic, ok := in.worker.o.Meta.View().TopicByID(in.worker.def.TopicID); ok {
		return topic, nil
	}
	return nil, tablejob.Lasting(fmt.Errorf("topic %q was deleted; with a new topic of that name, %s", in.worker.def.Topic, in.worker.def.restartHint()))
}

func (in input) bucket(partition int32) protocol.Bucket {
	return protocol.Bucket{Topic: in.worker.def.Topic, Bucket: partition}
}

func (in input) state(ctx context.Context, partition int32) (protocol.BucketState, error) {
	if _, err := in.topic(); err != nil {
		return protocol.BucketState{}, err
	}
	return in.worker.o.Tables.Buckets.BucketState(ctx, in.bucket(partition))
}

// scan reads a partition at its leader.
func (in input) scan(ctx context.Context, partition int32, ticket flightrpc.Scan, visit rowscan.Visitor) error {
	if _, err := in.topic(); err != nil {
		return err
	}
	begin := func() error {
		in.worker.o.TryCatchUp(ctx) // the leader found the topic by its name, which may be another's by now
		_, err := in.topic()
		return err
	}
	ticket.Bucket = in.bucket(partition)
	return rowscan.Bucket(ctx, in.worker.o.Tables, ticket, begin, visit)
}

// records visits the records in a range of offsets, except oversized ones, which were never stored.
func (in input) records(ctx context.Context, partition int32, from, to int64, visit func([]convert.Record) (more bool, err error)) error {
	for from < to {
		ticket := flightrpc.Scan{Op: flightrpc.OpScan, Offset: new(from), To: &to, MaxBytes: -1}
		err := in.scan(ctx, partition, ticket, func(rows arrow.RecordBatch, _ tableservice.Batch) (bool, error) {
			return visit(convert.AppendRecords(nil, rows))
		})
		offset, oversized := tableservice.OversizedAt(err)
		if !oversized || offset < from {
			return err
		}
		from = offset + 1
	}
	return nil
}

// checksum is never 0.
func checksum(r *convert.Record) uint32 {
	sum := crc32.ChecksumIEEE(binary.LittleEndian.AppendUint64(nil, uint64(r.Timestamp)))
	sum = crc32.Update(sum, crc32.IEEETable, r.Key)
	return max(crc32.Update(sum, crc32.IEEETable, r.Value), 1)
}
