package rebuild

import (
	"context"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/bitutil"

	"github.com/tidemark-io/tidemark/internal/arrow/rowcodec"
	"github.com/tidemark-io/tidemark/internal/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Of a log's rows with one new primary key, the first or last by commit time stays. The rows of one bucket are copied in that order, and
// each pass has later rows than the one before. So a row replaces the stored one, or yields to it. Only within a pass over several buckets,
// which are copied side by side, must the rows be chosen beforehand.

// lookupRows is how many keys are looked up at once.
const lookupRows = 1024

// chosenRows marks the rows of one pass that are copied.
type chosenRows struct {
	ranges map[bucket]*chosenRange
	// unread counts the marked rows that the pass has yet to read.
	unread atomic.Int64
}

// chosenRange has a bit for each offset in [from, to). The copy goes on at next.
type chosenRange struct {
	from, next, to int64
	bits           []byte
}

// endAtOneTime lowers the ends of a log's buckets to the rows from before a time, since they were asked for one after the other.
func (c *copier) endAtOneTime(ctx context.Context, ends map[bucket]int64, ms int64) error {
	a := c.attempt
	if len(ends) < 2 {
		return nil
	}
	for b, end := range ends {
		if copying, err := c.bucketCopy(b); err != nil || copying.at.Next >= end {
			continue // the pass reports the error
		}
		offset, err := a.o.Tables.Buckets.OffsetForTimestamp(ctx, tableservice.WireBucket(b.id), ms)
		switch {
		case err == nil:
			ends[b] = min(end, offset)
		case tableservice.KindOf(err) == tableservice.Invalid: // the leader's clock has not reached that time
		case !a.service.isGone(ctx, b, err):
			return fmt.Errorf("%s: %w", b, err)
		}
	}
	return nil
}

// passOverLog is copyBuckets for a log whose duplicates are left out.
func (c *copier) passOverLog(ctx context.Context, behind []*bucketCopy, ends map[bucket]int64, saves bool) (err error) {
	if c.chosen, err = c.chooseRows(ctx, ends); err != nil {
		return err
	}
	if err := c.copyBuckets(ctx, behind, ends, saves); err != nil {
		return err
	}
	if c.chosen != nil && c.chosen.unread.Load() > 0 && c.attempt.plan.keepRule == protocol.KeepFirst {
		// The next row with such a key was passed over.
		return fmt.Errorf("%w: rows expired before they were copied; raise the table's retention", errRestart)
	}
	for b := range ends {
		if copying := c.buckets[b.id]; saves && copying.at.Settled < copying.at.Next {
			copying.at.Settled = copying.at.Next
			if err := copying.save(ctx); err != nil {
				return err
			}
		}
	}
	return nil
}

// chooseRows returns nil if no choice is needed. The rows that an interrupted pass has copied take part in it.
func (c *copier) chooseRows(ctx context.Context, ends map[bucket]int64) (*chosenRows, error) {
	a := c.attempt
	chosen := &chosenRows{ranges: map[bucket]*chosenRange{}}
	for b, end := range ends {
		if at := c.buckets[b.id].at; at.Settled < end {
			chosen.ranges[b] = &chosenRange{from: at.Settled, next: at.Next, to: end}
		}
	}
	if len(chosen.ranges) < 2 {
		return nil, nil
	}
	buckets := slices.SortedFunc(maps.Keys(chosen.ranges), compareBuckets)
	for _, b := range buckets {
		r := chosen.ranges[b]
		if err := a.skipExpired(ctx, b, r); err != nil {
			return nil, err
		}
		r.bits = make([]byte, bitutil.BytesForBits(r.to-r.from))
	}
	scan := func(visit func(key, rank []byte)) error {
		for n, b := range buckets {
			if err := a.rankRows(ctx, b, uint32(n), *chosen.ranges[b], visit); err != nil && !a.service.isGone(ctx, b, err) {
				return fmt.Errorf("%s: %w", b, err)
			}
		}
		return nil
	}
	return chosen, a.service.choose(a.plan.keepRule, scan, func(choices map[string]choice) error {
		for _, one := range choices {
			n, offset := parseLogRank(one.rank)
			if r := chosen.ranges[buckets[n]]; offset >= r.next {
				bitutil.SetBit(r.bits, int(offset-r.from))
				chosen.unread.Add(1)
			}
		}
		return nil
	})
}

// skipExpired raises the start of a range to the first row that retention has left.
func (a *attempt) skipExpired(ctx context.Context, b bucket, r *chosenRange) error {
	state, err := a.o.Tables.Buckets.BucketState(ctx, tableservice.WireBucket(b.id))
	if a.service.isGone(ctx, b, err) {
		state.LogStart = r.to
	} else if err != nil {
		return fmt.Errorf("%s: %w", b, err)
	}
	r.from = min(max(r.from, state.LogStart), r.to)
	return nil
}

// appendLogRank orders rows by their commit time in ms, then by the number of their bucket, and then by their offset.
func appendLogRank(dst []byte, ms int64, bucket uint32, offset int64) []byte {
	dst = binary.BigEndian.AppendUint64(dst, uint64(ms))
	dst = binary.BigEndian.AppendUint32(dst, bucket)
	return binary.BigEndian.AppendUint64(dst, uint64(offset))
}

func parseLogRank(rank string) (bucket uint32, offset int64) {
	return binary.BigEndian.Uint32([]byte(rank[8:])), int64(binary.BigEndian.Uint64([]byte(rank[12:])))
}

// rankRows is the part of a [rankedScan] for one bucket. It passes over the rows that expire meanwhile.
func (a *attempt) rankRows(ctx context.Context, b bucket, number uint32, r chosenRange, visit func(key, rank []byte)) error {
	keys, err := a.plan.newKeyReader(a.old, a.staged.Newest().Schema)
	if err != nil {
		return err
	}
	var rank []byte
	for r.from < r.to {
		ticket := b.rangeTicket(a.old, r.from, r.to)
		ticket.Columns = keys.columns
		ticket.Merge = false // which would lose the times
		err := a.service.scan(ctx, ticket, func(rows arrow.RecordBatch, info protocol.Batch) error {
			r.from = max(r.from, info.LastOffset+1)
			return keys.each(ctx, rows, b.nameRows(a.old, rows, info.BaseOffset), func(key newKey) {
				rank = appendLogRank(rank[:0], info.CommitTimestamp, number, info.BaseOffset+int64(key.position))
				visit(key.encoded, rank)
			})
		})
		if tableservice.KindOf(err) != tableservice.OutOfRange {
			return err
		}
		failedAt := r.from
		if stateErr := a.skipExpired(ctx, b, &r); stateErr != nil || r.from == failedAt {
			return err
		}
	}
	return nil
}

// withoutDuplicates returns those of a log's converted rows that are to be stored. Their numbers are their offsets.
func (c *copier) withoutDuplicates(ctx context.Context, from bucket, all numberedRows) (_ numberedRows, err error) {
	if c.chosen != nil {
		r := c.chosen.ranges[from]
		isPassedOver := func(row int32) bool {
			return all.numbers[row] < r.from || !bitutil.BitIsSet(r.bits, int(all.numbers[row]-r.from))
		}
		if all, err = all.take(slices.DeleteFunc(sequence(len(all.numbers)), isPassedOver)); err != nil {
			return all, err
		}
		c.chosen.unread.Add(-int64(len(all.numbers)))
	}
	if c.attempt.plan.keepRule == protocol.KeepLast {
		return all, nil
	}
	taken, err := c.attempt.storedKeys(ctx, all.rows)
	if err != nil {
		return all, err
	}
	keys := rowcodec.NewKeys(all.rows, c.attempt.staged.Options.PrimaryKey)
	var first []int32
	for row := range all.numbers {
		if key := string(keys.Append(nil, row)); !taken[key] {
			taken[key] = true
			first = append(first, int32(row))
		}
	}
	return all.take(first)
}

// storedKeys returns the encoded primary keys of some rows that the staged table has already.
func (a *attempt) storedKeys(ctx context.Context, rows arrow.RecordBatch) (map[string]bool, error) {
	names := a.staged.Options.PrimaryKey
	var fields []arrow.Field
	var columns []arrow.Array
	for _, name := range names {
		at := rows.Schema().FieldIndices(name)[0]
		fields = append(fields, rows.Schema().Field(at))
		columns = append(columns, rows.Column(at))
	}
	keys := array.NewRecordBatch(arrow.NewSchema(fields, nil), columns, rows.NumRows())
	lookup, err := a.o.Tables.Lookups.OpenLookup(ctx, protocol.Lookup{Op: protocol.OpLookup, Path: []string{a.staged.Name}})
	if err == nil {
		err = lookup.MatchKeys(keys.Schema())
	}
	if err != nil {
		return nil, err
	}
	stored := map[string]bool{}
	for from, step := int64(0), int64(lookupRows); from < keys.NumRows(); {
		to := min(from+step, keys.NumRows())
		found, err := lookup.Find(ctx, keys.NewSlice(from, to), 0)
		if tableservice.KindOf(err) == tableservice.Invalid && step > 1 { // the rows are too large for one result
			step /= 2
			continue
		}
		if err != nil {
			return nil, err
		}
		encoded := rowcodec.NewKeys(found.Rows, names)
		for row := range int(found.Rows.NumRows()) {
			stored[string(encoded.Append(nil, row))] = true
		}
		if found.Release != nil {
			found.Release()
		}
		from = to
	}
	return stored, nil
}
