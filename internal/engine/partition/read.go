package partition

import (
	"context"
	"errors"
	"io"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/kafkalog"
)

// Isolation says how far a reader may see.
type Isolation int8

// The isolation levels, with Kafka's numbers.
const (
	ReadUncommitted Isolation = 0 // up to the high watermark
	ReadCommitted   Isolation = 1 // up to the last stable offset
)

// Records are whole batches as they are in the log, perhaps still on disk. The zero value is no records. The receiver
// releases them.
type Records struct {
	regions *kafkalog.Regions
	log     *Log           // that they are of
	memory  *memoryRecords // instead of regions; a pointer keeps Records comparable
	partial bool
}

type memoryRecords struct {
	batches []byte
	release func()
}

// SliceRecords selects from batches in memory what [Backend].Read returns, and gives the offset that follows. It does not
// copy, so nobody may change the batches afterwards.
func SliceRecords(batches []byte, from, to int64, maxBytes int) (_ Records, next int64, _ error) {
	return LendRecords(batches, from, to, maxBytes, nil)
}

// LendRecords is [SliceRecords] for memory that is reused. It calls release, unless that is nil, once: when it fails, or when
// the records are released.
func LendRecords(batches []byte, from, to int64, maxBytes int, release func()) (_ Records, next int64, _ error) {
	memory := &memoryRecords{release: release}
	size, rest := 0, batches
	for next = from; len(rest) > 0; {
		b, after, err := batch.Next(rest)
		if err != nil {
			Records{memory: memory}.Release()
			return Records{}, from, err
		}
		if b.NextOffset() > to || size > 0 && size+len(b) > maxBytes {
			break
		}
		if rest = after; b.NextOffset() <= from {
			batches = rest
		} else {
			size, next = size+len(b), b.NextOffset()
		}
	}
	memory.batches = batches[:size]
	return Records{memory: memory, partial: len(rest) == 0 && next < to}, next, nil
}

// Partial reports that the read ended at a storage boundary with more records behind it, so waiting for appends gains nothing.
func (r Records) Partial() bool { return r.partial }

// Len is the number of bytes.
func (r Records) Len() int64 {
	if r.memory != nil {
		return int64(len(r.memory.batches))
	}
	if r.regions == nil {
		return 0
	}
	return r.regions.Len()
}

// WriteTo writes the batches to w. When w can take them from a file, as a TCP connection can, they are not copied through
// this process. It blocks on w and on the disk.
func (r Records) WriteTo(w io.Writer) (int64, error) {
	if r.memory != nil {
		n, err := w.Write(r.memory.batches)
		return int64(n), err
	}
	if r.regions == nil {
		return 0, nil
	}
	n, err := r.regions.WriteTo(w)
	return n, r.failed(err)
}

// AppendTo appends the batches to b, as append does.
func (r Records) AppendTo(b []byte) ([]byte, error) {
	if r.memory != nil {
		return append(b, r.memory.batches...), nil
	}
	if r.regions == nil {
		return b, nil
	}
	b, err := r.regions.AppendTo(b)
	return b, r.failed(err)
}

// failed reports an error of the disk.
func (r Records) failed(err error) error {
	if errors.Is(err, kafkalog.ErrStorage) {
		r.log.readFailed(r.regions.StartOffset, err)
	}
	return err
}

// Release releases the files or the memory. The records must not be used afterwards. Releasing twice does nothing.
func (r Records) Release() {
	if r.regions != nil {
		r.regions.Release()
	}
	if m := r.memory; m != nil && m.release != nil {
		m.release()
		m.release = nil
	}
}

// AbortedTxn is an aborted transaction whose records are among those that were read.
type AbortedTxn struct {
	ProducerID  int64
	FirstOffset int64
}

// Read is what [Log.Read] found, and the positions at the time.
type Read struct {
	Records Records
	Offsets Offsets
	Aborted []AbortedTxn // in the order of their markers; nil unless the isolation is ReadCommitted
	// NotDue is how many offsets before the isolation's limit a scheduled topic stops its readers.
	NotDue int64
	// Generation is for a follower, which passes it to [Replica.Continue]. It is 0 unless compaction may have removed a tombstone or a
	// marker at or after the offset that was read.
	Generation uint64
}

// Read returns whole batches from the one that holds the offset fetch on, as far as iso allows and up to about maxBytes.
// If minOne is true the first batch is returned whole even if it exceeds maxBytes; otherwise nothing is returned in
// that case. A fetch of offsets that iso does not show yet, up to the log end, returns no records and no error. The
// caller releases the records.
//
// It waits for an object store only until ctx ends, and then returns the context's error. The read goes on in the background and
// fires the log's wakers. Records that are on disk or in memory are returned even if ctx has ended.
//
// Errors: [ErrOffsetOutOfRange] below the log start and above the log end, [ErrStorage], [ErrClosed], [ErrDeleted].
func (l *Log) Read(ctx context.Context, fetch int64, iso Isolation, maxBytes int, minOne bool) (Read, error) {
	if err := l.unreadable(); err != nil {
		return Read{}, err
	}
	o := l.Offsets()
	if fetch < o.LogStart || fetch > o.LogEnd {
		return Read{Offsets: o}, &OffsetError{Offset: fetch, Start: o.LogStart, End: o.LogEnd}
	}
	bound, err := l.delivered(o.bound(iso))
	r := Read{Offsets: o, NotDue: o.bound(iso) - bound}
	if fetch >= bound || (maxBytes <= 0 && !minOne) {
		return r, err
	}
	records, aborted, err := l.readForConsumer(ctx, fetch, bound, iso, maxBytes)
	if err != nil {
		return r, err
	}
	if !minOne && records.Len() > int64(maxBytes) {
		records.Release()
		return r, nil
	}
	r.Records, r.Aborted = records, aborted
	return r, nil
}

func (l *diskLog) Read(ctx context.Context, from, to int64, iso Isolation, maxBytes int) (Records, []AbortedTxn, error) {
	regions, err := l.store.ReadRegions(from, to, maxBytes)
	if err != nil && l.tiered(from) {
		return l.readTier(ctx, from, to, iso, maxBytes)
	}
	if err != nil {
		return Records{}, nil, l.front.readError(from, err)
	}
	var aborted []AbortedTxn
	if iso == ReadCommitted {
		if aborted, err = l.aborted(from, regions.LastOffset+1); err != nil {
			regions.Release()
			return Records{}, nil, err
		}
		if l.tiered(from) { // the segment left the disk in between, and took its aborted transactions along
			regions.Release()
			return l.readTier(ctx, from, to, iso, maxBytes)
		}
	}
	return Records{regions: regions, log: l.front}, aborted, nil
}

// aborted lists the aborted transactions among records of the given range.
func (l *diskLog) aborted(from, to int64) ([]AbortedTxn, error) {
	found, err := l.store.AbortedInRange(from, to)
	if err != nil {
		return nil, l.front.readError(from, err)
	}
	aborted := make([]AbortedTxn, 0, len(found))
	for _, t := range found {
		aborted = append(aborted, AbortedTxn{ProducerID: t.ProducerID, FirstOffset: t.FirstOffset})
	}
	return aborted, nil
}

// bound is the offset at which a reader stops.
func (o Offsets) bound(iso Isolation) int64 {
	if iso == ReadCommitted {
		return o.LastStable
	}
	return o.HighWatermark
}

// unreadable returns why the log cannot be read, or nil. A fenced or failed log can be.
func (l *Log) unreadable() error {
	if err := l.ended(); err != nil && !errors.Is(err, ErrNotLeader) {
		return err
	}
	return nil
}

// readError turns an error of the log under this one into one of ours.
func (l *Log) readError(offset int64, err error) error {
	switch {
	case errors.Is(err, kafkalog.ErrOffsetOutOfRange):
		o := l.Offsets()
		return &OffsetError{Offset: offset, Start: o.LogStart, End: o.LogEnd}
	case errors.Is(err, kafkalog.ErrClosed):
		if ended := l.unreadable(); ended != nil {
			return ended
		}
		return ErrClosed
	}
	err = l.storageError("read", err, false)
	l.readFailed(offset, err)
	return err
}

func (l *Log) readFailed(offset int64, err error) {
	l.events.ReadFailed(ReadFailed{Topic: l.topic, Partition: l.index, Offset: offset, Err: err})
}
