package dir

import (
	"cmp"
	"errors"
	"math"
	"slices"
	"strconv"
	"syscall"

	"github.com/tidemark-io/tidemark/vfs"
)

// The methods of this file are for a store that is not the journal's owner, and need the journal's turn.

// seal ends the journal, or keeps one from beginning. Afterwards the store knows every record that will ever be an object.
func (j *journal) seal() error {
	j.resign()
	if isEnded, err := j.isEnded(); isEnded || err != nil {
		return err
	}
	if err := j.create(sealName, vfs.Create); err != nil {
		return err
	}
	return j.readSealed()
}

// isEnded reports whether the store knows all records of an ended journal. It forgets one whose folder has been removed since.
func (j *journal) isEnded() (bool, error) {
	if j.endName == "" {
		return false, nil
	}
	exists, err := j.has(j.endName)
	if err == nil && !exists {
		j.reset()
	}
	return exists, err
}

func (j *journal) reset() {
	j.segments, j.records, j.last, j.limit, j.endName = nil, map[string]*record{}, nil, 0, ""
}

// readNews is [journal.readAll] for a reader that polls. In an open journal it looks only at the place of the next record.
func (j *journal) readNews() error {
	if isEnded, err := j.isEnded(); isEnded || err != nil {
		return err
	}
	hasOpen, err := j.has(openName)
	if err != nil {
		return err
	}
	if hasOpen {
		return j.read(false)
	}
	if isSealed, err := j.has(sealName); !isSealed || err != nil {
		return err
	}
	return j.readSealed()
}

// readAll finds the records that are objects by now.
func (j *journal) readAll() error {
	if _, err := j.isEnded(); err != nil {
		return err
	}
	return j.read(true)
}

// read looks for the seal after it has read the records. If there is none, whoever makes it will find them too.
func (j *journal) read(isThorough bool) error {
	if err := j.readSegments(isThorough); err != nil {
		return err
	}
	isSealed, err := j.has(sealName)
	switch {
	case err != nil || j.endName != "":
		return err
	case isSealed:
		return j.readSealed()
	case j.last != nil:
		j.limit = j.last.end()
	}
	return nil
}

// readSealed reads a journal that has the seal. Its owner may still write one record, which some processes would find and others not.
// So the first to rename openName fixes the end for all.
func (j *journal) readSealed() error {
	hasOpen, err := j.has(openName)
	if err == nil && hasOpen {
		err = j.readSegments(true)
	}
	switch {
	case err != nil:
		return err
	case hasOpen && j.store.isReadOnly:
		if j.last != nil { // the owner had confirmed all others before it wrote that one
			j.limit = max(j.limit, j.last.position)
		}
		return nil
	case hasOpen:
		var end int64
		if j.last != nil {
			end = j.last.end()
		}
		if err := j.store.fs.Rename(j.file(openName), j.file(endPrefix+strconv.FormatInt(end, 10))); ignoreMissing(err) != nil {
			return err
		}
	}
	return j.readEnded()
}

// readEnded reads a journal whose openName is gone. Without a file for its end, as in a folder that never had a journal, any record counts.
func (j *journal) readEnded() error {
	entries, err := j.store.fs.List(j.dir)
	if err != nil && !isMissing(err) {
		return err
	}
	limit, endName := int64(math.MaxInt64), ""
	for _, e := range entries {
		if end, isEnd := parseEnd(e.Name()); isEnd && end < limit { // a writer that had the epoch by mistake can add a later one
			limit, endName = end, e.Name()
		}
	}
	if endName != "" && !j.store.isReadOnly { // after a power cut, nobody may choose another end
		if err := j.store.syncDir(j.dir); ignoreMissing(err) != nil {
			return err
		}
	}
	if err := j.readSegments(true); err != nil {
		return err
	}
	for _, r := range j.records {
		if r.position >= limit {
			j.forget(r)
		}
	}
	j.limit, j.endName = limit, endName
	return nil
}

// readSegments brings the segments up to date, and adds their new records. Those are durable when it returns.
func (j *journal) readSegments(isThorough bool) error {
	entries, err := j.store.fs.List(j.dir)
	if err != nil && !isMissing(err) {
		return err
	}
	var listed []*segment
	for _, e := range entries {
		g := parseSegment(e.Name())
		if g == nil {
			continue
		}
		if i := slices.IndexFunc(j.segments, func(known *segment) bool { return known.nonce == g.nonce }); i >= 0 {
			g = j.segments[i]
		}
		listed = append(listed, g)
	}
	slices.SortFunc(listed, func(a, b *segment) int { return cmp.Compare(a.base, b.base) })
	for _, g := range j.segments {
		if !slices.Contains(listed, g) {
			j.forgetRecordsOf(g)
		}
	}
	j.segments = listed
	if j.endName != "" {
		return nil
	}
	for i, g := range listed {
		if g.isComplete {
			continue
		}
		hasSuccessor := i < len(listed)-1
		if err := j.readSegment(g, isThorough || hasSuccessor); ignoreMissing(err) != nil {
			return err
		}
		g.isComplete = hasSuccessor
	}
	return nil
}

func (j *journal) readSegment(g *segment, isThorough bool) error {
	file, err := j.store.fs.Open(j.file(g.name()), vfs.ReadOnly)
	if err != nil {
		return err
	}
	defer func() { _ = file.Close() }() // it was only read
	if !isThorough {
		if hasNews, err := g.hasNews(file); !hasNews || err != nil {
			return err
		}
	}
	records, err := g.readNew(file)
	if err != nil || len(records) == 0 {
		return err
	}
	// The owner's write may not have returned yet.
	if err := file.Sync(); err != nil && !isNeverWritten(err) {
		return err
	}
	for _, r := range records {
		j.add(r)
	}
	return nil
}

// isNeverWritten reports whether a sync has failed because its file system is one that is only read.
func isNeverWritten(err error) bool {
	return errors.Is(err, syscall.EROFS) || errors.Is(err, syscall.EINVAL)
}

func (j *journal) forgetRecordsOf(g *segment) {
	for _, r := range j.records {
		if g.records == 0 {
			return
		}
		if r.in == g {
			j.forget(r)
		}
	}
}

// forgetErased drops the records that another process has deleted.
func (j *journal) forgetErased() error {
	bySegment := map[*segment][]*record{}
	for _, r := range j.records {
		bySegment[r.in] = append(bySegment[r.in], r)
	}
	for g, records := range bySegment {
		err := j.forgetErasedIn(g, records)
		if isMissing(err) {
			j.forgetRecordsOf(g)
		} else if err != nil {
			return err
		}
	}
	return nil
}

func (j *journal) forgetErasedIn(g *segment, records []*record) error {
	file, err := j.store.fs.Open(j.file(g.name()), vfs.ReadOnly)
	if err != nil {
		return err
	}
	defer func() { _ = file.Close() }() // it was only read
	for _, r := range records {
		isErased, err := r.isErased(file)
		if err != nil {
			return err
		}
		if isErased {
			j.forget(r)
		}
	}
	return nil
}
