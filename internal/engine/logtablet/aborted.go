package logtablet

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"sort"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/internal/format/kafka/index"
	"github.com/tidemark-io/tidemark/objstore"
)

const (
	// maxInlineAborts is how many aborted transactions a writer snapshot lists itself. Beyond that, they go to objects.
	maxInlineAborts = 64
	spillTimeout    = 5 * time.Minute
)

// AbortedTxns are aborted transactions in the order of their markers. The elements never change.
type AbortedTxns []index.AbortedTxn

// from returns those whose marker is at or after an offset.
func (a AbortedTxns) from(offset int64) AbortedTxns {
	return a[sort.Search(len(a), func(i int) bool { return a[i].LastOffset >= offset }):]
}

// InRange returns those that overlap the offsets [from, to).
func (a AbortedTxns) InRange(from, to int64) (found []index.AbortedTxn) {
	for _, txn := range a.from(from) {
		if txn.FirstOffset < to {
			found = append(found, txn)
		}
		if txn.LastStableOffset >= to { // no later one began below that
			break
		}
	}
	return found
}

// Aborted returns the aborted transactions. Take them before reading their records, which a trim or compaction removes first.
func (t *Tablet) Aborted() AbortedTxns {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.kafka == nil {
		return nil
	}
	return slices.Clip(t.kafka.aborted)
}

func (k *kafkaState) forgetAborted(below int64) (changed bool) {
	kept := k.aborted.from(below)
	if len(kept) == len(k.aborted) {
		return false
	}
	k.aborted = slices.Clone(kept)
	return true
}

// spill names an object with aborted transactions, in the format of Kafka's transaction index.
type spill struct {
	Name string `json:"name"` // below Options.ObjectPrefix
	CRC  uint32 `json:"crc"`
	// Only the transactions whose markers are in [From, To) still count.
	From int64 `json:"from"`
	To   int64 `json:"to"`
	// Earlier, from level 9, has the transactions before From.
	Earlier *spill `json:"earlier,omitempty"`

	leaderEpoch int32 // that wrote it; -1 if it was loaded
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// from returns a copy without the transactions whose markers are below an offset, or nil if none is left. s may be nil.
func (s *spill) from(offset int64) *spill {
	if s == nil || s.To <= offset {
		return nil
	}
	kept := *s
	kept.From = max(s.From, offset)
	kept.Earlier = s.Earlier.from(offset)
	return &kept
}

// rest returns the transactions that come after those of s, which may be nil.
func (s *spill) rest(all AbortedTxns) AbortedTxns {
	if s == nil {
		return all
	}
	return all.from(s.To)
}

// parts returns s and the earlier objects, oldest first. s may be nil.
func (s *spill) parts() []*spill {
	if s == nil {
		return nil
	}
	return append(s.Earlier.parts(), s)
}

// worthKeeping returns the objects that a new one does not replace. Each had over twice as many transactions as the next, so
// both their number and the copies of a transaction grow only with the logarithm of the total.
func (s *spill) worthKeeping(all AbortedTxns) *spill {
	for s != nil && len(all.from(s.From)) <= 3*len(s.rest(all)) {
		s = s.Earlier
	}
	return s
}

// spillAborted fills in the aborted transactions of a snapshot, after writing a new object if too many are not in the current
// ones. A leader never names the object of another, which that one may still delete.
func (t *Tablet) spillAborted(ctx context.Context, s *snapshot) error {
	all := s.Kafka.aborted
	if len(all) > maxInlineAborts && t.spilled != nil && t.spilled.leaderEpoch == t.o.LeaderEpoch {
		s.Kafka.Spill = t.spilled.from(all[0].LastOffset)
	}
	if len(s.Kafka.Spill.rest(all)) > maxInlineAborts {
		earlier := s.Kafka.Spill.worthKeeping(all)
		written := earlier.rest(all)
		data := make([]byte, len(written)*index.TxnEntrySize)
		for i, txn := range written {
			index.PutAbortedTxn(data[i*index.TxnEntrySize:], txn)
		}
		s.Kafka.Spill = &spill{
			Name: s.spillName(), CRC: crc32.Checksum(data, castagnoli), From: written[0].LastOffset, To: s.Offset, Earlier: earlier,
			leaderEpoch: t.o.LeaderEpoch,
		}
		err := t.withObjects(ctx, func(ctx context.Context, objects objstore.Store) error {
			return objects.Put(ctx, t.o.ObjectPrefix+s.spillName(), data)
		})
		if err != nil {
			return err
		}
	}
	for _, txn := range s.Kafka.Spill.rest(all) {
		s.Kafka.Aborted = append(s.Kafka.Aborted, [4]int64{txn.ProducerID, txn.FirstOffset, txn.LastOffset, txn.LastStableOffset})
	}
	return nil
}

// spillName sorts by epoch and revision.
func (s snapshot) spillName() string {
	return fmt.Sprintf("aborted-%010d-%010d", s.LeaderEpoch, s.Revision)
}

// deleteSpills removes the earlier objects that a stored snapshot does not name, unless it names the same ones as the last.
func (t *Tablet) deleteSpills(ctx context.Context, s snapshot) error {
	old, current := t.spilled.parts(), s.Kafka.Spill.parts()
	t.spilled = s.Kafka.Spill
	if slices.EqualFunc(old, current, func(a, b *spill) bool { return a.Name == b.Name }) {
		return nil
	}
	return t.withObjects(ctx, func(ctx context.Context, objects objstore.Store) error {
		listed, err := objstore.ListAll(ctx, objects.List, t.o.ObjectPrefix+"aborted-")
		if err != nil {
			return err
		}
		var keys []string
		for _, object := range listed {
			isNamed := slices.ContainsFunc(current, func(part *spill) bool { return t.o.ObjectPrefix+part.Name == object.Key })
			if !isNamed && object.Key < t.o.ObjectPrefix+s.spillName() {
				keys = append(keys, object.Key)
			}
		}
		return objects.Delete(ctx, keys...)
	})
}

// errUnavailable marks a failure to read an object that says nothing about its content.
var errUnavailable = errors.New("the object store is unavailable")

// loadSpills reads an object and the earlier ones at once.
func (t *Tablet) loadSpills(ctx context.Context, s *spill) (AbortedTxns, error) {
	parts := s.parts()
	loaded := make([]AbortedTxns, len(parts))
	var group errgroup.Group
	for i, part := range parts {
		group.Go(func() (err error) {
			loaded[i], err = t.loadSpill(ctx, part)
			return err
		})
	}
	err := group.Wait()
	return slices.Concat(loaded...), err
}

func (t *Tablet) loadSpill(ctx context.Context, s *spill) (aborted AbortedTxns, _ error) {
	var data []byte
	key := t.o.ObjectPrefix + s.Name
	err := t.withObjects(ctx, func(ctx context.Context, objects objstore.Store) (err error) {
		data, err = objects.Get(ctx, key)
		return err
	})
	switch {
	case errors.Is(err, objstore.ErrNotFound):
		return nil, fmt.Errorf("aborted transactions: %w", err)
	case err != nil:
		return nil, fmt.Errorf("%w: %w", errUnavailable, err)
	case len(data)%index.TxnEntrySize != 0 || crc32.Checksum(data, castagnoli) != s.CRC:
		return nil, fmt.Errorf("the aborted transactions in %s do not match their checksum", key)
	}
	for entry := range slices.Chunk(data, index.TxnEntrySize) {
		txn, _ := index.GetAbortedTxn(entry)
		aborted = append(aborted, txn)
	}
	return aborted.from(s.From), nil
}

func (t *Tablet) withObjects(ctx context.Context, use func(context.Context, objstore.Store) error) error {
	ctx, cancel := context.WithTimeout(ctx, spillTimeout)
	defer cancel()
	objects, err := t.o.Objects(ctx)
	if err != nil {
		return err
	}
	return use(ctx, objects)
}
