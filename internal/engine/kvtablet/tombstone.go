package kvtablet

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"slices"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
)

// In a table with versioned deletes, a deleted key keeps a tombstone: tombstoneMark, which is no schema id, the time of the
// delete in ms since 1970, and a value whose only cell that is not null is the version.
const (
	tombstoneMark       = "\xff\xff"
	tombstoneHeaderSize = len(tombstoneMark) + 8
)

// sweepKeys is how many keys are checked for expiry for each new tombstone. Expired tombstones are then at most about that
// fraction of the keys, and a table without deletes pays nothing.
const sweepKeys = 8

func isTombstone(value []byte) bool { return bytes.HasPrefix(value, []byte(tombstoneMark)) }

func deletedAt(tombstone []byte) int64 {
	return int64(binary.LittleEndian.Uint64(tombstone[len(tombstoneMark):]))
}

const deleteTimePartition = -5

// DeleteTime returns a range that gives the tombstones of a write a time in ms since 1970, if its source has it. From release
// 0.8.0 on, the stored tombstones count as they did at that time. The range moves no position. Releases before 0.7.0 ignore it.
func DeleteTime(ms int64) arrowbatch.SourceRange {
	return arrowbatch.SourceRange{Partition: deleteTimePartition, First: ms, Last: -1}
}

// deleteTimeOf returns the time for the tombstones of a write with a source, which may be nil.
func deleteTimeOf(source *arrowbatch.Source, writtenMs int64) int64 {
	if source == nil {
		return writtenMs
	}
	for _, r := range source.Ranges {
		if r.Partition == deleteTimePartition {
			return r.First
		}
	}
	return writtenMs
}

func hasDeleteTime(source *arrowbatch.Source) bool { return deleteTimeOf(source, -1) >= 0 }

// newTombstone returns nil for a null version, which is below that of any later row.
func newTombstone(nowMs int64, schemaID int16, columns, versionAt int, version []byte) []byte {
	if version == nil {
		return nil
	}
	value := startValue(binary.LittleEndian.AppendUint64([]byte(tombstoneMark), uint64(nowMs)), schemaID)
	for i := range columns {
		var cell []byte
		if i == versionAt {
			cell = version
		}
		value = rowcodec.AppendCell(value, cell)
	}
	return value
}

// OnlyDeleted makes the scan return the deletes that the tablet remembers in place of its rows. Each has its key and version, and
// otherwise null, or zero in a column that takes no null. Call it before Split or Next.
func (s *Scan) OnlyDeleted() { s.deleted = true }

// addDeleted adds the row of a tombstone that has not expired, and passes over any other value.
func (s *Scan) addDeleted(to *EncodedRows, key, value []byte) error {
	o := s.store.o
	if !isTombstone(value) || deletedAt(value) < o.Now().UnixMilli()-o.Table.DeleteRetentionMs {
		return nil
	}
	to.DeletedMs = append(to.DeletedMs, deletedAt(value))
	value, err := to.rows.upgrade(value[tombstoneHeaderSize:])
	if err != nil {
		return err
	}
	version := to.Version()
	cells := splitCells(value, version.Schema.NumFields())
	for _, name := range o.Table.PrimaryKey {
		at := version.Schema.FieldIndices(name)[0]
		cells[at], key = rowcodec.NextKeyValue(key, version.Schema.Field(at).Type)
	}
	row := startValue(nil, version.ID)
	for at, cell := range cells {
		if cell == nil {
			cell = placeholder(version.Schema.Field(at))
		}
		row = rowcodec.AppendCell(row, cell)
	}
	return to.add(row)
}

// expiredTombstones returns deletes for the expired tombstones among the next keys. Only the applier calls it, so no key gets a row
// before they are applied.
func (r *rowStore) expiredTombstones(u *update) (deletes []entry, err error) {
	if !r.o.Table.VersionedDeletes || u.keepsExpired {
		return nil, nil
	}
	budget := 0
	for _, e := range u.entries {
		if isTombstone(e.value) {
			budget += sweepKeys
		}
	}
	if budget == 0 {
		return nil, nil
	}
	if r.sweepFrom == nil {
		r.sweepFrom = r.db.randomKey()
	}
	expiry := r.o.Now().UnixMilli() - r.o.Table.DeleteRetentionMs
	err = r.iterate(r.currentRows, func(it *iterator) error {
		ok := it.SeekGE(r.sweepFrom)
		if !ok && it.Error() == nil {
			ok = it.First()
		}
		for ; ok && budget > 0; ok, budget = it.Next(), budget-1 {
			if value := it.Value(); isTombstone(value) && deletedAt(value) < expiry {
				deletes = append(deletes, entry{key: bytes.Clone(it.Key())})
			}
		}
		r.sweepFrom = []byte{}
		if ok {
			r.sweepFrom = bytes.Clone(it.Key())
		}
		return nil
	})
	return deletes, err
}

// onlyTombstones reports whether a bucket has no rows and, if so, when its last tombstone expires. No later delete may come
// to sweep such a bucket, so its host removes it as a whole.
func (r *rowStore) onlyTombstones(it *iterator) (empty bool, expireMs int64) {
	for ok := it.First(); ok; ok = it.Next() {
		value := it.Value()
		if !isTombstone(value) {
			return false, 0
		}
		expireMs = max(expireMs, deletedAt(value)+r.o.Table.DeleteRetentionMs)
	}
	return true, expireMs
}

// randomKey is where the sweep begins, so that it reaches the last keys of a tablet that is reopened often.
func (d *database) randomKey() []byte {
	levels, _ := d.pebble.SSTables() // without them it begins at the first key
	files := slices.Concat(levels...)
	if len(files) == 0 {
		return []byte{}
	}
	return bytes.Clone(files[rand.IntN(len(files))].Smallest.UserKey)
}
