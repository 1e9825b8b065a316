package logtablet

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/klauspost/compress/zstd"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
)

// Store is the part of the metadata key-value store that holds writer snapshots. Reads see this process's writes.
type Store interface {
	// Get returns a value and its version, which is 0 for an absent key.
	Get(key string) (value []byte, version uint64)
	// Keys returns the keys that start with prefix.
	Keys(prefix string) []string
	// Swap sets a key that is at the expected version and returns the new version, or 0 if it is at another.
	Swap(ctx context.Context, key string, expected uint64, value []byte) (version uint64, err error)
	Delete(ctx context.Context, key string) error
}

const (
	snapshotVersion = 1
	// kafkaSnapshotVersion makes a release without Kafka state refuse the snapshot.
	kafkaSnapshotVersion = 2
	compressAbove        = 512
	compressWindow       = 64 << 10
	pieceBytes           = 512 << 10
	maxSnapshotBytes     = 1 << 30
)

// snapshot is stored as JSON, in a zstd frame above compressAbove. Above pieceBytes it is cut into pieces under
// KEY/EPOCH-OFFSET/N, which are written first, and KEY holds a snapshot that only counts them.
type snapshot struct {
	Version      int           `json:"v"`
	Offset       int64         `json:"offset"`
	MaxTimestamp int64         `json:"max_timestamp"`
	MinTimestamp int64         `json:"min_timestamp,omitempty"` // no retained batch is older
	LeaderEpoch  int32         `json:"leader_epoch"`
	Writers      []savedWriter `json:"writers,omitempty"`
	Sources      []savedSource `json:"sources,omitempty"`
	Sizes        sizes         `json:"sizes,omitempty"`
	Trimmed      trimmed       `json:"trimmed,omitzero"`
	Unsourced    Span          `json:"unsourced,omitzero"`
	Sightings    sightings     `json:"sightings,omitempty"`
	Kafka        *savedKafka   `json:"kafka,omitempty"`
	// Revision tells apart a leader's snapshots with Kafka state, which may differ at one offset.
	Revision int64 `json:"revision,omitempty"`
	Pieces   int   `json:"pieces,omitempty"`
}

type savedWriter struct {
	ID   int64 `json:"writer_id"`
	Rows bool  `json:"rows,omitempty"`
	// Batches has sequence, base offset, offset delta and timestamp, oldest first.
	Batches [][4]int64 `json:"batches"`
}

// piecePrefix sorts by epoch, offset and revision.
func (s snapshot) piecePrefix(key string) string {
	if s.Revision > 0 {
		return fmt.Sprintf("%s/%010d-%019d_%010d/", key, s.LeaderEpoch, s.Offset, s.Revision)
	}
	return fmt.Sprintf("%s/%010d-%019d/", key, s.LeaderEpoch, s.Offset)
}

func (s snapshot) encode() ([]byte, error) {
	text, err := json.Marshal(s)
	if err != nil || len(text) <= compressAbove {
		return text, err
	}
	encoder, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(compressWindow), zstd.WithEncoderLevel(zstd.SpeedFastest))
	if err != nil {
		return nil, err
	}
	return encoder.EncodeAll(text, nil), nil
}

func decodeSnapshot(b []byte) (s snapshot, err error) {
	if !bytes.HasPrefix(b, []byte("{")) {
		decoder, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(maxSnapshotBytes))
		if err != nil {
			return s, err
		}
		defer decoder.Close()
		if b, err = decoder.DecodeAll(b, nil); err != nil {
			return s, err
		}
	}
	if err = json.Unmarshal(b, &s); err == nil && s.Version != snapshotVersion && s.Version != kafkaSnapshotVersion {
		err = fmt.Errorf("version %d, this build reads up to %d", s.Version, kafkaSnapshotVersion)
	}
	return s, err
}

func (t *Tablet) loadSnapshot(ctx context.Context) error {
	value, version := t.o.Store.Get(t.o.SnapshotKey)
	if version == 0 {
		return nil
	}
	t.storedBytes.Store(int64(len(value)))
	s, err := decodeSnapshot(value)
	if err == nil && s.Pieces > 0 {
		var whole []byte
		for n := range s.Pieces {
			piece, version := t.o.Store.Get(fmt.Sprint(s.piecePrefix(t.o.SnapshotKey), n))
			if version == 0 {
				return fmt.Errorf("piece %d is missing", n)
			}
			whole = append(whole, piece...)
		}
		t.storedBytes.Store(int64(len(whole)))
		s, err = decodeSnapshot(whole)
	}
	if err != nil {
		return err
	}
	if s.Offset > t.LogEnd() {
		return fmt.Errorf("taken at offset %d, but the log ends at %d", s.Offset, t.LogEnd())
	}
	for _, saved := range s.Writers {
		w := window{id: saved.ID, rowSequenced: saved.Rows}
		for _, b := range saved.Batches {
			w.batches = append(w.batches, entry{sequence: int32(b[0]), base: b[1], delta: int32(b[2]), timestamp: b[3]})
		}
		if len(w.batches) > 0 && w.newest().base >= t.o.InheritedEnd {
			t.writers[producerOf(w.id)] = w
		}
	}
	if s.Kafka != nil {
		if err := t.loadKafka(ctx, s.Kafka); err != nil {
			return err
		}
	}
	for _, saved := range s.Sources {
		t.sources.advance(&arrowbatch.Source{ID: saved.ID, Ranges: saved.Positions})
	}
	if len(s.Sizes) > 0 {
		t.sizes = s.Sizes
		t.sizes.trim(t.LogStart())
	}
	t.unsourced = s.Unsourced
	t.sightings, t.savedSightings = s.Sightings, s.Sightings
	t.oldest.timestamp = s.MinTimestamp
	t.trimmed = s.trimmedAt(t.LogStart())
	t.savedTrimmed = t.trimmed
	t.version, t.maxTimestamp, t.saved = version, s.MaxTimestamp, mark{s.Offset, t.sizes.end().Bytes}
	return nil
}

// ReplayBytes returns how much was appended since the last snapshot, which an open after a crash would read.
func (t *Tablet) ReplayBytes() int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.sizes.end().Bytes - t.saved.Bytes
}

// Snapshot stores the writer window once the batches in it are durable, unless nothing was appended since the last
// one. Appends continue meanwhile, also if it fails.
func (t *Tablet) Snapshot(ctx context.Context) error { return t.snapshotIf(ctx, t.unsaved) }

func (t *Tablet) snapshotIf(ctx context.Context, isNeeded func() bool) error {
	if err := t.saving.Acquire(ctx, 1); err != nil {
		return err
	}
	defer t.saving.Release(1)
	if err := t.Err(); err != nil || !isNeeded() {
		return err
	}
	s, durable := t.capture()
	if err := durable.Wait(ctx); err != nil {
		return err
	}
	if s.Kafka != nil {
		if err := t.spillAborted(ctx, &s); err != nil {
			return fmt.Errorf("storing the aborted transactions of %s: %w", t.o.SnapshotKey, err)
		}
	}
	if err := t.store(ctx, s); err != nil {
		return fmt.Errorf("storing the writer snapshot %s: %w", t.o.SnapshotKey, err)
	}
	t.mu.Lock()
	t.saved = s.Sizes.end()
	t.savedTrimmed = s.Trimmed
	t.savedSightings = s.Sightings
	if s.Kafka != nil {
		t.kafka.savedEdits = s.Kafka.edits
	}
	t.mu.Unlock()
	if s.Kafka != nil {
		if err := t.deleteSpills(ctx, s); err != nil {
			return err
		}
	}
	for _, key := range pieceKeys(t.o.Store, t.o.SnapshotKey) {
		if key < s.piecePrefix(t.o.SnapshotKey) {
			if err := t.o.Store.Delete(ctx, key); err != nil {
				return err
			}
		}
	}
	return nil
}

func (t *Tablet) unsaved() bool {
	t.mu.Lock()
	edited := t.kafka != nil && t.kafka.edits > t.kafka.savedEdits
	t.mu.Unlock()
	return edited || t.ReplayBytes() != 0
}

// capture copies the state at the log end and forgets expired writers.
func (t *Tablet) capture() (snapshot, *Pending) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.o.Now()
	t.noteEndLocked(now)
	s := snapshot{
		Version: snapshotVersion, Offset: t.LogEnd(), MaxTimestamp: t.maxTimestamp, LeaderEpoch: t.o.LeaderEpoch, Sizes: slices.Clone(t.sizes),
		MinTimestamp: t.oldest.timestamp, Sources: t.saveSourcesLocked(), Trimmed: t.trimmed, Unsourced: t.unsourced, Sightings: t.sightings,
	}
	if t.kafka != nil {
		t.revision++
		s.Version = kafkaSnapshotVersion
		s.Revision = t.revision
		s.Kafka = t.saveKafkaLocked()
	}
	expiredBelow := t.sightings.offsetBefore(now.Add(-t.o.WriterTTL).UnixMilli())
	for id, w := range t.writers {
		if t.expired(w, t.maxTimestamp) || w.newest().base < expiredBelow {
			delete(t.writers, id)
			continue
		}
		saved := savedWriter{ID: w.id, Rows: w.rowSequenced}
		for _, e := range w.batches {
			saved.Batches = append(saved.Batches, [4]int64{int64(e.sequence), e.base, int64(e.delta), e.timestamp})
		}
		s.Writers = append(s.Writers, saved)
	}
	slices.SortFunc(s.Writers, func(a, b savedWriter) int { return cmp.Compare(a.ID, b.ID) })
	return s, t.pending(s.Offset)
}

func (t *Tablet) store(ctx context.Context, s snapshot) error {
	var root []byte
	for {
		current, version := t.o.Store.Get(t.o.SnapshotKey)
		if version != t.version { // another leader's, or our own whose reply was lost
			other, err := decodeSnapshot(current)
			if version == 0 || err != nil || other.LeaderEpoch > s.LeaderEpoch {
				return fmt.Errorf("%w: fenced by a newer leader", ErrFailed)
			}
			t.version = version
			if other.Offset == s.Offset && s.Kafka == nil {
				return nil
			}
		}
		var err error
		if root == nil {
			if root, err = t.storePieces(ctx, s); err != nil {
				return err
			}
		}
		if version, err = t.o.Store.Swap(ctx, t.o.SnapshotKey, version, root); err != nil {
			return err
		}
		if version != 0 {
			t.version = version
			return nil
		}
	}
}

// storePieces returns the value of the root key, after storing the pieces if the snapshot needs any.
func (t *Tablet) storePieces(ctx context.Context, s snapshot) ([]byte, error) {
	whole, err := s.encode()
	t.storedBytes.Store(int64(len(whole)))
	if err != nil || len(whole) <= pieceBytes {
		return whole, err
	}
	for piece := range slices.Chunk(whole, pieceBytes) {
		key := fmt.Sprint(s.piecePrefix(t.o.SnapshotKey), s.Pieces)
		for stored := uint64(0); stored == 0; {
			_, version := t.o.Store.Get(key)
			if stored, err = t.o.Store.Swap(ctx, key, version, piece); err != nil {
				return nil, err
			}
		}
		s.Pieces++
	}
	s.Writers, s.Sources, s.Kafka = nil, nil, nil
	return s.encode()
}

// pieceKeys returns the keys of the pieces of a bucket's snapshots. Other packages keep the bucket's state below the same key, under
// names that begin with a letter.
func pieceKeys(store Store, key string) []string {
	return slices.DeleteFunc(store.Keys(key+"/"), func(found string) bool {
		name := strings.TrimPrefix(found, key+"/")
		return name == "" || name[0] < '0' || name[0] > '9'
	})
}

// DeleteBucketKeys removes a writer snapshot and every key below it, also the lake's extent and the manifest of a primary-key bucket.
// It is only for a bucket that was dropped.
func DeleteBucketKeys(ctx context.Context, store Store, key string) error {
	keys := store.Keys(key + "/")
	if _, version := store.Get(key); version != 0 {
		keys = append(keys, key)
	}
	return deleteKeys(ctx, store, keys)
}

// DeleteSnapshotAfter removes a writer snapshot and its pieces if it was taken after the end of its log, as when a WAL store was lost.
func DeleteSnapshotAfter(ctx context.Context, store Store, key string, end int64) error {
	value, version := store.Get(key)
	if version == 0 {
		return nil
	}
	if s, err := decodeSnapshot(value); err != nil || s.Offset <= end { // an open reports a damaged one
		return nil
	}
	return deleteKeys(ctx, store, append(pieceKeys(store, key), key))
}

func deleteKeys(ctx context.Context, store Store, keys []string) error {
	for _, key := range keys {
		if err := store.Delete(ctx, key); err != nil {
			return err
		}
	}
	return nil
}
