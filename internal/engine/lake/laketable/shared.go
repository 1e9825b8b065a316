package laketable

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"math"
	"slices"
)

// The buckets of a small partition of a primary-key table can share their files, so that a round writes a few instead of two for
// each bucket. No key is in two buckets, so such files count as the files of one more bucket, which has no log. A partition has either shared
// files or those of its buckets, never both.

const sharedNumber = math.MaxInt32

var errShared = errors.New("the bucket shares its files with the others of its partition")

// Shared returns the bucket that stands for the shared files of b's partition.
func (b Bucket) Shared() Bucket { return Bucket{Partition: b.Partition, Number: sharedNumber} }

// IsShared reports whether b is the result of [Bucket.Shared].
func (b Bucket) IsShared() bool { return b.Number == sharedNumber }

// Shares reports whether a bucket's rows are in shared files.
func (t *Table) Shares(b Bucket) bool { return len(t.files[b.Shared()]) > 0 }

// withShared returns a copy of offsets that also has the buckets which stand for shared files, at offset 0.
func withShared(offsets map[Bucket]int64, files map[Bucket][]*dataFile) map[Bucket]int64 {
	all := make(map[Bucket]int64, len(offsets))
	maps.Copy(all, offsets)
	for b := range files {
		if b.IsShared() {
			all[b] = 0
		}
	}
	return all
}

// Share returns the changes that move the rows of all buckets of a partition, which are given, to shared files.
func (t *Table) Share(ctx context.Context, def Definition, buckets []Bucket) (changes []Change, err error) {
	var runs []candidate
	for _, b := range buckets {
		change := t.newChange(def, b)
		change.SameRows = true
		change.Removed = t.namesIn(b)
		changes = append(changes, change)
		for _, r := range runsOf(t.files[b]) {
			runs = append(runs, candidate{run: r, dead: r.dead})
		}
	}
	shared := t.newChange(def, buckets[0].Shared())
	shared.SameRows = true
	shared.Added, err = t.rewriteRuns(ctx, def, shared.Bucket, runs, defaultShape)
	return append(changes, shared), err
}

// Unshare returns the change that removes the shared files of a bucket's partition. It belongs in one commit with a change for each
// of its buckets that adds all their rows.
func (t *Table) Unshare(def Definition, b Bucket) Change {
	change := t.newChange(def, b.Shared())
	change.Removed = t.namesIn(b.Shared())
	return change
}

// AppendShared is [Table.Append] for the changelogs of buckets that share their files. Once it has read MaxBytes, the other buckets
// stay as they are.
func (t *Table) AppendShared(ctx context.Context, def Definition, sources map[Bucket]Source, o AppendOptions) (changes []Change, err error) {
	reduced := newLastChanges(def)
	room := cmp.Or(o.MaxBytes, changelogBytes)
	var shared Bucket
	for _, b := range slices.SortedFunc(maps.Keys(sources), Bucket.compare) {
		shared = b.Shared()
		change := t.newChange(def, b)
		reduced.next = change.From
		change.To, err = readLog(ctx, sources[b], change.From, room-reduced.bytes, reduced.add)
		if err != nil {
			return nil, err
		}
		changes = append(changes, change)
	}
	files := t.newChange(def, shared)
	if err := t.applyChanges(ctx, def, &files, reduced, o.Index); err != nil {
		return nil, err
	}
	return append(changes, files), nil
}
