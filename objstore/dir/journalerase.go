package dir

import (
	"cmp"
	"context"
	"errors"
	"slices"
)

// erasure is what a delete does to one segment: it removes the file, or else overwrites some records. Neither needs free space.
type erasure struct {
	segment *segment
	records []*record
	isWhole bool
}

// erase deletes the records of some names, and the segments that have no others. Their bytes are durably gone when it returns.
func (j *journal) erase(ctx context.Context, names []string) error {
	if err := j.erasing.take(ctx); err != nil {
		return err
	}
	defer j.erasing.release()
	erasures, err := j.planErasures(ctx, names)
	if err != nil || len(erasures) == 0 {
		return err
	}
	for _, e := range erasures {
		if err := j.carryOut(e); ignoreMissing(err) != nil {
			return err
		}
	}
	if err := j.store.syncDir(j.dir); ignoreMissing(err) != nil {
		return err
	}
	if err := j.turn.take(ctx); err != nil {
		return err
	}
	defer j.turn.release()
	for _, e := range erasures {
		for _, r := range e.records {
			j.forget(r)
		}
		if e.isWhole {
			j.segments = slices.DeleteFunc(j.segments, func(g *segment) bool { return g == e.segment })
		}
	}
	return nil
}

func (j *journal) planErasures(ctx context.Context, names []string) (erasures []erasure, _ error) {
	if err := j.turn.take(ctx); err != nil {
		return nil, err
	}
	defer j.turn.release()
	if j.owner == nil {
		if err := j.readNews(); err != nil || len(j.segments) == 0 {
			return nil, err
		}
		if err := j.seal(); err != nil { // its owner could otherwise append to a segment that is removed
			return nil, err
		}
	}
	doomed := map[*segment][]*record{}
	for _, name := range names {
		if r := j.records[name]; r != nil {
			doomed[r.in] = append(doomed[r.in], r)
		}
	}
	for _, g := range j.segments {
		slices.SortFunc(doomed[g], func(a, b *record) int { return cmp.Compare(a.position, b.position) })
		e := erasure{segment: g, records: slices.Compact(doomed[g])}
		e.isWhole = len(e.records) == g.records
		if e.isWhole && j.owner != nil && j.owner.active == g {
			j.owner.closeSegment()
		}
		if e.isWhole || len(e.records) > 0 {
			erasures = append(erasures, e)
		}
	}
	return erasures, nil
}

func (j *journal) carryOut(e erasure) error {
	name := j.file(e.segment.name())
	if e.isWhole {
		return j.store.fs.Remove(name)
	}
	file, err := openSynced(j.store.fs, name)
	if err != nil {
		return err
	}
	return errors.Join(eraseRecords(file, e.records), file.Close())
}

// eraseRecords deletes those of some keys that are records. It returns the outcome for each key whose file need not be looked for.
func (s *Store) eraseRecords(ctx context.Context, keys []string) map[string]error {
	names := map[*journal][]string{}
	for _, key := range keys {
		if j, name := s.journalOf(key); j != nil {
			names[j] = append(names[j], name)
		}
	}
	outcomes := map[string]error{}
	for j, some := range names {
		err := j.erase(ctx, some)
		if err == nil {
			some = j.withoutFiles(ctx, some)
		}
		for _, name := range some {
			outcomes[j.folder+name] = err
		}
	}
	return outcomes
}

// withoutFiles returns those of some names that certainly have no file. Only the owner of an open journal knows that.
func (j *journal) withoutFiles(ctx context.Context, names []string) []string {
	if j.turn.take(ctx) != nil {
		return nil
	}
	defer j.turn.release()
	if j.owner == nil {
		return nil
	}
	if isOpen, _ := j.isOpen(); !isOpen {
		return nil
	}
	return slices.DeleteFunc(names, func(name string) bool { return j.owner.files[name] })
}

// replaceRecord deletes the record of a key that has just got a file, if there is one. The put has let no new one appear.
func (s *Store) replaceRecord(ctx context.Context, key string) error {
	j, name := s.journalOf(key)
	if j == nil {
		return nil
	}
	return j.erase(ctx, []string{name})
}

// forgetFile tells the owner of a key's journal, if that is this store, that the key's file was durably removed.
func (s *Store) forgetFile(ctx context.Context, key string) {
	j, name := s.journalOf(key)
	if j == nil || j.turn.take(ctx) != nil {
		return
	}
	defer j.turn.release()
	if j.owner != nil {
		delete(j.owner.files, name)
	}
}
