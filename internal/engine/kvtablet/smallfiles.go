package kvtablet

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/cockroachdb/pebble/v2"
)

// Pebble merges only files that overlap. With rising keys none do, so each flush would stay a file of its own.
const (
	// smallFileBytes is the least size at which a compaction ends a file. Larger files are left alone.
	smallFileBytes = 8 << 20
	// A merge takes at least minMergeFiles, and its result is mergeGrowth times its largest input. So a row is rewritten once if flushes
	// have 512 KiB, and about five times if they have 1 KiB.
	minMergeFiles, mergeGrowth = 16, 8
	maxMergeBytes              = minMergeFiles * smallFileBytes
	// Some of maxSmallNeighbours files are merged even if they grow less. With flushes of unequal sizes, tiny files would otherwise stay
	// between the larger ones, and each costs a new leader a request.
	maxSmallNeighbours = 20
	// manyFiles are merged even if that rewrites much else.
	manyFiles = 128
)

// fileRange describes one file, or several neighbours.
type fileRange struct {
	first, last []byte // keys, both included
	bytes       uint64
	inLastLevel bool // at least one of the files
}

// bottomFile overlaps no older file. Newer ones, such as an update of an old row, can link it to others, which its compaction may rewrite.
type bottomFile struct {
	fileRange
	// linkedFrom and linkedTo bound the linked files, as offsets in the bytes of all files in the order of their keys.
	linkedFrom, linkedTo uint64
}

// mergeSmallFiles merges neighbouring small files. It stops after about maxMergeBytes, so that a backlog delays no snapshot for long.
// Call it within [snapshotStore.save].
func (d *database) mergeSmallFiles(ctx context.Context) error {
	levels, err := d.pebble.SSTables()
	if err != nil {
		return d.life.fail(err)
	}
	var merged uint64
	for _, run := range runsToMerge(bottomFiles(levels)) {
		if merged >= maxMergeBytes {
			break
		}
		if run.inLastLevel { // which Pebble rewrites only together with a file above it
			if err := d.ingestAgain(run.first, run.last); err != nil {
				return d.life.fail(err)
			}
		}
		if err := d.compact(ctx, run.first, run.last, false); err != nil {
			return err
		}
		merged += run.bytes
	}
	return nil
}

// bottomFiles returns them in the order of their keys.
func bottomFiles(levels [][]pebble.SSTableInfo) (files []bottomFile) {
	var covered []fileRange // ascending and disjoint
	for level, tables := range slices.Backward(levels) {
		for _, table := range tables { // level 0 has its oldest file first
			f := fileRange{first: table.Smallest.UserKey, last: table.Largest.UserKey, bytes: table.Size, inLastLevel: level == len(levels)-1}
			from, _ := slices.BinarySearchFunc(covered, f.first, func(r fileRange, key []byte) int { return bytes.Compare(r.last, key) })
			to := from
			for to < len(covered) && bytes.Compare(covered[to].first, f.last) <= 0 {
				f = f.union(covered[to])
				to++
			}
			if to == from {
				files = append(files, bottomFile{fileRange: f})
			}
			covered = slices.Replace(covered, from, to, f)
		}
	}
	slices.SortFunc(files, func(a, b bottomFile) int { return bytes.Compare(a.first, b.first) })
	var offset uint64
	for i, f := range files {
		if bytes.Compare(covered[0].last, f.first) < 0 { // each range has at least one of the files
			offset += covered[0].bytes
			covered = covered[1:]
		}
		files[i].linkedFrom, files[i].linkedTo = offset, offset+covered[0].bytes
	}
	return files
}

func (r fileRange) union(other fileRange) fileRange {
	if bytes.Compare(other.first, r.first) < 0 {
		r.first = other.first
	}
	if bytes.Compare(other.last, r.last) > 0 {
		r.last = other.last
	}
	r.bytes += other.bytes
	r.inLastLevel = r.inLastLevel || other.inLastLevel
	return r
}

// runsToMerge returns the neighbours that are to become one file each.
func runsToMerge(files []bottomFile) (runs []fileRange) {
	for _, find := range []func([]bottomFile) (fileRange, int){mergeableRun, bestRunOfTooMany} {
		for rest := files; len(rest) > 0; {
			run, count := find(rest)
			if count > 0 {
				runs = append(runs, run)
			}
			rest = rest[max(count, 1):]
		}
		if len(runs) > 0 {
			break
		}
	}
	return runs
}

// isCheap reports whether a merge of neighbours with so many bytes rewrites little besides them.
func isCheap(files []bottomFile, size uint64) bool {
	return files[len(files)-1].linkedTo-files[0].linkedFrom <= 2*size
}

// bestRunOfTooMany looks at the first maxSmallNeighbours files. If all are small, it returns the run among them whose merge grows its
// largest file by the highest factor, and the number of files up to its end. Otherwise that number is 0.
func bestRunOfTooMany(files []bottomFile) (best fileRange, count int) {
	isLarge := func(f bottomFile) bool { return f.bytes >= smallFileBytes }
	if len(files) < maxSmallNeighbours || slices.ContainsFunc(files[:maxSmallNeighbours], isLarge) {
		return fileRange{}, 0
	}
	bestGrowth := 2.0 // the least that is worth a merge
	for from := range maxSmallNeighbours {
		run := fileRange{first: files[from].first}
		var largest uint64
		for to := from; to < maxSmallNeighbours; to++ {
			run = run.union(files[to].fileRange)
			largest = max(largest, files[to].bytes)
			growth := float64(run.bytes) / float64(largest)
			if growth > bestGrowth && isCheap(files[from:to+1], run.bytes) {
				best, count, bestGrowth = run, to+1, growth
			}
		}
	}
	return best, count
}

// mergeableRun returns the longest prefix of files that is worth merging, and its length, which is 0 if there is none.
func mergeableRun(files []bottomFile) (run fileRange, count int) {
	prefix := fileRange{first: files[0].first}
	var largest uint64
	for i, f := range files {
		prefix = prefix.union(f.fileRange)
		largest = max(largest, f.bytes)
		if largest >= smallFileBytes || prefix.bytes > maxMergeBytes {
			break
		}
		if i+1 < minMergeFiles || prefix.bytes < mergeGrowth*largest {
			continue
		}
		if isCheap(files[:i+1], prefix.bytes) || i+1 >= manyFiles || prefix.bytes > maxMergeBytes-smallFileBytes {
			run, count = prefix, i+1
		}
	}
	return run, count
}

// ingestAgain adds a file that repeats what Pebble has for some ascending keys. It changes no row.
func (d *database) ingestAgain(keys ...[]byte) error {
	d.addingFiles.Lock()
	defer d.addingFiles.Unlock()
	if err := d.life.Err(); err != nil { // a flush that has failed may have left rows in the memtable
		return err
	}
	return d.ingest(func(write func(entry) error) error {
		for _, key := range keys {
			value, closer, err := d.pebble.Get(key)
			if errors.Is(err, pebble.ErrNotFound) {
				err = write(entry{key: key})
			} else if err == nil {
				err = cmp.Or(write(entry{key: key, value: value}), closer.Close())
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
}
