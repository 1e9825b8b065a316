package tablethost

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/tidemark-io/tidemark/internal/base/failing"
	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
)

const (
	searchBytes = 8 << 20
	// replaceTries allows for trims that come between purging the first object and replacing its batches.
	replaceTries = 3
)

var errTrimmedBatchesFirst = errors.New("the first object begins with trimmed batches")

// eraseDroppedColumns rewrites the batches of a log table's bucket that have a dropped column. Offsets and commit times stay.
// purgeTrimmed removes the trimmed batches from the bucket's objects.
func (h *Host) eraseDroppedColumns(ctx context.Context, log *logtablet.Tablet, versions []arrowcast.Version, purgeTrimmed func() error) error {
	end, err := endOfDroppedColumns(ctx, log, versions)
	if err != nil || end == 0 {
		return err
	}
	for range replaceTries {
		_, _, err = log.Replace(ctx, end, func(b arrowbatch.Batch, from int64, _ bool) (arrowbatch.Batch, error) {
			if from != b.Header().BaseOffset { // the batch would have to cover their offsets, which only a Kafka batch can
				return nil, errTrimmedBatchesFirst
			}
			return h.withoutDroppedColumns(b, versions)
		})
		if !errors.Is(err, errTrimmedBatchesFirst) {
			return err
		}
		if err := purgeTrimmed(); err != nil {
			return err
		}
	}
	return err
}

// hasDroppedColumn is false for a version that is newer than all of versions.
func hasDroppedColumn(b arrowbatch.Batch, versions []arrowcast.Version) bool {
	id := int(b.Header().SchemaID)
	return id < len(versions) && !versions[len(versions)-1].Has(versions[id])
}

// endOfDroppedColumns returns the offset after the last batch that has a dropped column, or 0.
func endOfDroppedColumns(ctx context.Context, log *logtablet.Tablet, versions []arrowcast.Version) (end int64, err error) {
	for at, to := log.LogStart(), log.HighWatermark(); at < to; {
		read, err := log.Read(ctx, logtablet.ReadRequest{From: at, To: to, MaxBytes: searchBytes})
		if errors.Is(err, logtablet.ErrOffsetOutOfRange) && log.LogStart() > at {
			at = log.LogStart()
			continue
		}
		if err != nil {
			return 0, err
		}
		for _, b := range read.Batches {
			if hasDroppedColumn(b, versions) {
				end = b.Header().End()
			}
		}
		at = read.Next
	}
	return end, nil
}

// withoutDroppedColumns converts a batch to the first later version that has no dropped column.
func (h *Host) withoutDroppedColumns(b arrowbatch.Batch, versions []arrowcast.Version) (arrowbatch.Batch, error) {
	if !hasDroppedColumn(b, versions) {
		return b, nil
	}
	header := b.Header()
	later := versions[header.SchemaID:]
	target := later[slices.IndexFunc(later, versions[len(versions)-1].Has)]
	var converted arrowbatch.Batch
	err := failing.Guard(h.o.Log, func() (err error) {
		converted, err = convertBatch(b, later[0], target)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("rewriting offsets %d to %d without their dropped columns: %w", header.BaseOffset, header.End()-1, err)
	}
	return converted, nil
}

func convertBatch(b arrowbatch.Batch, from, to arrowcast.Version) (arrowbatch.Batch, error) {
	message, err := b.Message()
	if err != nil {
		return nil, err
	}
	rows, err := message.DecodeTrusted(from.Schema)
	if err != nil {
		return nil, err
	}
	rows, err = arrowcast.ByID(from, to).Convert(rows)
	if err != nil {
		return nil, err
	}
	header := b.Header()
	header.SchemaID = to.ID
	converted, err := arrowbatch.Encode(header, rows, nil, message.Codec)
	if err != nil {
		return nil, err
	}
	converted.Stamp(header.BaseOffset, header.Timestamp, header.LeaderEpoch)
	return converted.WithSource(b.Source())
}
