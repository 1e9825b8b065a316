package ingest

import (
	"context"
	"fmt"
	"maps"
	"math"

	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/job/tablejob"
	"github.com/tidemark-io/tidemark/internal/meta/objectstate"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

// verify checks that a partition still has the record that was stored from an offset, unless it was compacted or has expired. After
// a recovery or an unclean election, other records can have the offsets, and would be taken for stored.
func (in input) verify(ctx context.Context, partition int32, offset int64, sum uint32) error {
	if finding, isLost := in.worker.lost.Load(partition); isLost {
		return in.lose(ctx, partition, finding.(string))
	}
	state, err := in.state(ctx, partition)
	switch {
	case err != nil || sum == 0 || offset < state.LogStart:
		return err
	case offset >= state.HighWatermark:
		return in.endsEarly(ctx, partition, offset+1)
	}
	found, err := in.checksumAt(ctx, partition, offset)
	switch {
	case err != nil || found == sum:
		return err
	case found != 0:
		return in.lose(ctx, partition, fmt.Sprintf("has another record at offset %d than the one that was stored", offset))
	case in.isCompacted():
		return nil
	}
	// The offset is now that of a transaction's marker or of an aborted record.
	return in.lose(ctx, partition, fmt.Sprintf("no longer has the record at offset %d that was stored", offset))
}

// checksumAt returns 0 if an offset has no record.
func (in input) checksumAt(ctx context.Context, partition int32, offset int64) (sum uint32, err error) {
	err = in.records(ctx, partition, offset, offset+1, func(records []convert.Record) (bool, error) {
		if len(records) > 0 {
			sum = checksum(&records[0])
		}
		return true, nil
	})
	return sum, err
}

func (in input) isCompacted() bool {
	topic, err := in.topic()
	if err != nil {
		return false
	}
	config, err := in.worker.o.TopicConfig(topic.Name, objectstate.Settings(topic))
	return err != nil || config.CleanupPolicy.Compacts()
}

// endsEarly explains a partition whose committed records end before what was read. That is no loss if the rest is behind an open
// transaction, as after the restore of a copy that was taken in the middle of one.
func (in input) endsEarly(ctx context.Context, partition int32, read int64) error {
	if _, err := in.committedEnd(ctx, partition); err != nil { // a new leader's held end may be behind until it answers this
		return err
	}
	held, err := in.worker.o.Tables.Buckets.HeldEnd(ctx, in.bucket(partition))
	if err != nil {
		return err
	}
	if held >= read {
		return tableservice.Errorf(tableservice.Unavailable,
			"an open transaction holds up partition %d before offset %d; see 'tidemark txn list'", partition, read)
	}
	end, err := in.committedEnd(ctx, partition) // a transaction may have ended meanwhile
	switch {
	case err != nil:
		return err
	case end >= read:
		return errNotReached(partition, read)
	}
	return in.lose(ctx, partition, fmt.Sprintf("ended at offset %d, but was read up to %d", max(end, held), read))
}

// committedEnd searches by time. The state of a new leader can be behind for a moment, but such a leader answers no search.
func (in input) committedEnd(ctx context.Context, partition int32) (int64, error) {
	return in.worker.o.Tables.Buckets.OffsetForTimestamp(ctx, in.bucket(partition), math.MaxInt64)
}

func errNotReached(partition int32, offset int64) error {
	return tableservice.Errorf(tableservice.Unavailable, "partition %d has not reached offset %d yet", partition, offset)
}

// lose returns the error of a partition that has lost records, and makes it last. The worker remembers it until the definition has
// it; each retry of the reader comes here again.
func (in input) lose(ctx context.Context, partition int32, finding string) error {
	// What was found may be about a new topic with the name.
	in.worker.o.TryCatchUp(ctx)
	if _, err := in.topic(); err != nil {
		return err
	}
	w := in.worker
	w.lost.Store(partition, finding)
	if w.def.Lost[partition] == "" {
		changed := *w.def
		changed.Lost = map[int32]string{partition: finding}
		maps.Copy(changed.Lost, w.def.Lost)
		ctx, cancel := context.WithTimeout(ctx, saveTimeout)
		defer cancel()
		if err := w.definitions.store(ctx, &changed); err != nil {
			w.log.Debug("the loss of records was not saved", "partition", partition, "error", err)
		}
	}
	return w.def.lostError(partition, finding)
}

func (d *definition) lostError(partition int32, finding string) error {
	return tablejob.Lasting(fmt.Errorf("partition %d %s, so it has lost records; %s", partition, finding, d.restartHint()))
}
