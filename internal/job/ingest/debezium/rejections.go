package debezium

import (
	"context"
	"errors"
	"hash/maphash"
	"maps"
	"math"
	"slices"

	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
)

// maxRejections bounds the errors that a run keeps in memory, at about 80 bytes each.
const maxRejections = 250_000

var errManyRejections = errors.New("there are too many errors to tell whether its row is current; replay or delete them")

// place is the position of a record among all of its topic.
type place struct {
	partition int32
	offset    int64
	timeMs    int64
}

func placeOf(record *convert.Record) place {
	return place{partition: record.Partition, offset: record.Offset, timeMs: record.Timestamp}
}

// mayPrecede compares offsets within a partition, and otherwise timestamps.
func (p place) mayPrecede(other place) bool {
	if p.partition == other.partition {
		return p.offset < other.offset
	}
	return p.timeMs <= other.timeMs
}

// rejection is a record in the errors table.
type rejection struct {
	// key is a hash of its key's values, or zero if it has none.
	key uint64
	at  place
	// next is the first later record of the key, if hasNext is set.
	next    place
	hasNext bool
}

// isLastBefore reports whether the rejected record is, as far as is known, the one of its key right before another.
func (r rejection) isLastBefore(record place) bool {
	return r.at.mayPrecede(record) && (!r.hasNext || !r.next.mayPrecede(record))
}

// followedBy returns the rejection after seeing a record of its key. Records without a key need not be of one row.
func (r rejection) followedBy(record place) rejection {
	if r.key != 0 && r.at.mayPrecede(record) && (!r.hasNext || record.mayPrecede(r.next)) {
		r.next = record
		r.hasNext = true
	}
	return r
}

// rejections tells whether a key's previous record is in the errors table. Its row is then outdated, and so is any value that a
// placeholder would keep. Once a later record of the key is stored, the row is current again.
//
// The errors table says which records were rejected, and the topic which came after them. Both are read only for a placeholder.
type rejections struct {
	log      Log
	isReplay bool
	seed     maphash.Seed
	// latest has each key's latest rejection before the records that are being stored. ahead has the other errors, by partition and
	// in their order: a crash can leave some.
	latest map[uint64]rejection
	ahead  map[int32][]rejection
	// unreplayed has, in a replay, each key's first error in each partition. A replay takes one partition after the other, so it can
	// reach a change before an earlier one of its key.
	unreplayed map[uint64][]place
	// loaded counts the errors that were read, and incomplete means that there were too many.
	loaded     int
	incomplete bool
	// scannedTo has for each partition the offset below which the topic was searched for later records.
	scannedTo map[int32]int64
}

// loadRejections reads the errors table.
func loadRejections(ctx context.Context, log Log, isReplay bool) (*rejections, error) {
	s := &rejections{
		log: log, isReplay: isReplay, seed: maphash.MakeSeed(), latest: map[uint64]rejection{}, ahead: map[int32][]rejection{},
		unreplayed: map[uint64][]place{}, scannedTo: map[int32]int64{},
	}
	err := log.Rejected(ctx, func(record *convert.Record, run Run) error { return s.load(ctx, record, run) })
	s.incomplete = errors.Is(err, errManyRejections)
	if s.incomplete {
		return s, nil
	}
	return s, err
}

func (s *rejections) load(ctx context.Context, record *convert.Record, run Run) error {
	key, err := s.keyOf(ctx, record)
	if err != nil {
		return err
	}
	s.loaded++
	if s.loaded > maxRejections {
		return errManyRejections
	}
	e := rejection{key: key, at: placeOf(record)}
	switch run {
	case CurrentRun:
		s.ahead[e.at.partition] = append(s.ahead[e.at.partition], e)
	case FormerRun:
		s.add(e)
	case ReplayedRun:
		s.addUnreplayed(e)
	}
	return nil
}

// addUnreplayed takes the errors of a partition in their order.
func (s *rejections) addUnreplayed(e rejection) {
	known := s.unreplayed[e.key]
	if len(known) == 0 || known[len(known)-1].partition != e.at.partition {
		s.unreplayed[e.key] = append(known, e.at)
	}
}

func (s *rejections) keyOf(ctx context.Context, record *convert.Record) (uint64, error) {
	values, err := s.log.KeyValues(ctx, *record)
	if values == nil {
		return 0, err
	}
	return max(maphash.Bytes(s.seed, values), 1), err
}

func (s *rejections) add(r rejection) {
	if known, found := s.latest[r.key]; !found || known.at.mayPrecede(r.at) {
		s.latest[r.key] = r
	}
}

// moveTo takes the errors before some records out of ahead.
func (s *rejections) moveTo(records []convert.Record) {
	first := map[int32]int64{}
	for _, record := range slices.Backward(records) {
		first[record.Partition] = record.Offset
	}
	for partition, ahead := range s.ahead {
		below, isRead := first[partition]
		if !isRead {
			below = s.log.NextOffset(partition)
		}
		for len(ahead) > 0 && ahead[0].at.offset < below {
			s.add(ahead[0])
			ahead = ahead[1:]
		}
		s.ahead[partition] = ahead
	}
}

// scanTo searches a partition below an offset for the records that follow the latest rejections.
func (s *rejections) scanTo(ctx context.Context, partition int32, to int64) error {
	if s.scannedTo[partition] >= to {
		return nil
	}
	from, elsewhereMs := to, int64(math.MaxInt64)
	for _, r := range s.latest {
		switch {
		case r.hasNext:
		case r.at.partition == partition:
			from = min(from, r.at.offset+1)
		default:
			elsewhereMs = min(elsewhereMs, r.at.timeMs)
		}
	}
	if elsewhereMs < math.MaxInt64 {
		offset, err := s.log.OffsetForTimestamp(ctx, partition, max(elsewhereMs, 0))
		if err != nil {
			return err
		}
		from = min(from, offset)
	}
	err := s.scan(ctx, partition, max(from, s.scannedTo[partition]), to, func(key uint64, at place) {
		if r, found := s.latest[key]; found {
			s.latest[key] = r.followedBy(at)
		}
	})
	if err == nil {
		s.scannedTo[partition] = to
	}
	return err
}

// scan visits the keys that the topic still has in a range of offsets.
func (s *rejections) scan(ctx context.Context, partition int32, from, to int64, visit func(key uint64, at place)) error {
	return s.log.Records(ctx, partition, from, to, func(records []convert.Record) (bool, error) {
		for i := range records {
			key, err := s.keyOf(ctx, &records[i])
			if err != nil {
				return false, err
			}
			visit(key, placeOf(&records[i]))
		}
		return true, nil
	})
}

// rejectionWalk follows the records of one batch. It changes the rejections only when it is committed, since a batch can be planned
// again in parts.
type rejectionWalk struct {
	all     *rejections
	records []convert.Record
	keys    []uint64
	changed map[uint64]rejection
	// passed counts for each partition the errors in all.ahead that changed has.
	passed map[int32]int
	// next has, in a replay, the following record of the key for each of records. Those that were stored at once are not among them.
	next map[place]place
}

// walk finds out what is needed for the records that have a placeholder.
func (s *rejections) walk(ctx context.Context, records []convert.Record, hasPlaceholder func(index int) bool) (*rejectionWalk, error) {
	s.moveTo(records)
	w := &rejectionWalk{all: s, records: records, keys: make([]uint64, len(records)), changed: map[uint64]rejection{}, passed: map[int32]int{}}
	ends := map[int32]int64{}
	for i := range records {
		ends[records[i].Partition] = records[i].Offset
	}
	for i := range records {
		var err error
		w.keys[i], err = s.keyOf(ctx, &records[i])
		if err != nil {
			return nil, err
		}
		r, found := s.latest[w.keys[i]]
		if !found || r.hasNext || !hasPlaceholder(i) {
			continue
		}
		for _, partition := range []int32{r.at.partition, records[i].Partition} {
			to, isRead := ends[partition]
			if !isRead {
				to = s.log.NextOffset(partition)
			}
			if err := s.scanTo(ctx, partition, to); err != nil {
				return nil, err
			}
		}
	}
	if s.isReplay {
		return w, w.findNext(ctx, ends)
	}
	return w, nil
}

// findNext takes the offset of the last record in each partition.
func (w *rejectionWalk) findNext(ctx context.Context, ends map[int32]int64) error {
	w.next = map[place]place{}
	isRecord := map[place]bool{}
	starts := maps.Clone(ends)
	for i := range w.records {
		at := placeOf(&w.records[i])
		isRecord[at] = true
		starts[at.partition] = min(starts[at.partition], at.offset)
	}
	for partition, end := range ends {
		waiting := map[uint64]place{}
		err := w.all.scan(ctx, partition, starts[partition], end, func(key uint64, at place) {
			if previous, found := waiting[key]; found {
				w.next[previous] = at
				delete(waiting, key)
			}
			if isRecord[at] {
				waiting[key] = at
			}
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (w *rejectionWalk) get(key uint64) (rejection, bool) {
	if r, found := w.changed[key]; found {
		return r, true
	}
	r, found := w.all.latest[key]
	return r, found
}

// previous returns the rejected record right before the one at an index, if there is one. Indexes must ascend.
func (w *rejectionWalk) previous(index int) (place, bool) {
	at := placeOf(&w.records[index])
	for _, r := range w.all.ahead[at.partition][w.passed[at.partition]:] {
		if r.at.offset >= at.offset {
			break
		}
		if known, found := w.get(r.key); !found || known.at.mayPrecede(r.at) {
			w.changed[r.key] = r
		}
		w.passed[at.partition]++
	}
	for _, waiting := range w.all.unreplayed[w.keys[index]] {
		if waiting.partition > at.partition && waiting.mayPrecede(at) {
			return waiting, true
		}
	}
	r, found := w.get(w.keys[index])
	return r.at, found && r.isLastBefore(at)
}

// note takes what has become of the record at an index.
func (w *rejectionWalk) note(index int, isRejected bool) {
	key, at := w.keys[index], placeOf(&w.records[index])
	r, found := w.get(key)
	switch {
	case isRejected:
		r = rejection{key: key, at: at}
		if next, hasNext := w.next[at]; hasNext {
			r = r.followedBy(next)
		}
		w.changed[key] = r
	case found:
		w.changed[key] = r.followedBy(at)
	}
}

func (w *rejectionWalk) commit() {
	maps.Copy(w.all.latest, w.changed)
	w.all.incomplete = w.all.incomplete || len(w.all.latest) > maxRejections
}
