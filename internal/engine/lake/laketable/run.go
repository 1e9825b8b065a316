package laketable

import (
	"cmp"
	"slices"
)

// fileRun is the files that one sort has written, whose ranges of keys follow each other, or else one unsorted file. It is the unit
// of merges. In a log table a run has consecutive offsets, of which any may be in any of its files, and the lowest are the dead ones.
type fileRun struct {
	files []*dataFile
	// first has what the files have in common: the schema, partition, order, first offset and its time.
	first             *entry
	rows, bytes, dead int64
}

// runID is the same for the files of a run.
func (n fileName) runID() uint64 { return n.dataID - uint64(n.run.index) }

func (e *entry) runID() uint64 { return e.dataID - uint64(e.run.index) }

// compareFiles orders a bucket's files by their offsets, and those of a run by their keys.
func compareFiles(a, b *dataFile) int {
	return cmp.Or(cmp.Compare(a.entry.offset, b.entry.offset), cmp.Compare(a.entry.name, b.entry.name))
}

// firstRun returns the run with which some files begin. They are in the order of [compareFiles], and there is at least one.
func firstRun(files []*dataFile) fileRun {
	r := fileRun{first: files[0].entry}
	for i, f := range files {
		if f.entry.runID() != r.first.runID() {
			break
		}
		r.files = files[:i+1]
		r.rows += f.entry.rows
		r.bytes += f.entry.bytes
		r.dead += f.dead
	}
	return r
}

func runsOf(files []*dataFile) (runs []fileRun) {
	for len(files) > 0 {
		r := firstRun(files)
		runs = append(runs, r)
		files = files[len(r.files):]
	}
	return runs
}

// offsets returns those of a log table's run, dead ones included.
func (r fileRun) offsets() Range {
	return Range{From: r.first.offset, To: r.first.offset + cmp.Or(r.first.run.rows, r.rows)}
}

// live returns the offsets of a log table's run that are not dead.
func (r fileRun) live() Range { return Range{From: r.first.offset + r.dead, To: r.offsets().To} }

// isComplete reports whether a log table's run has all its files. Only a [Survey] meets others.
func (r fileRun) isComplete() bool { return r.rows == r.offsets().Rows() }

func (r fileRun) isSorted() bool { return r.first.orderID != 0 }

// names returns the data and delete files.
func (r fileRun) names() (names []string) {
	for _, f := range r.files {
		names = append(names, f.names()...)
	}
	return names
}

func (r fileRun) hasFile(matches func(*dataFile) bool) bool {
	return slices.ContainsFunc(r.files, matches)
}
