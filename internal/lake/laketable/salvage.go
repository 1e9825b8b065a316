package laketable

import (
	"cmp"
	"context"
	"slices"

	"github.com/tidemark-io/tidemark/internal/lake/lakefile"
)

// Salvage is where the files in the store have a range of a log table's bucket.
//
// The row at an offset never changes, and a data file's name has its bucket and first offset. So any data file has the right rows,
// whether its round was committed or not, and whatever has replaced it since.
type Salvage struct {
	// Gaps are the offsets that no file has.
	Gaps []Range

	survey *Survey
	bucket Bucket
	kept   []*dataFile // of the current snapshot
	pieces []piece     // of other files
	// unreadable names the data files of the bucket that cannot be read in full.
	unreadable []string
}

// piece is readable rows of a data file.
type piece struct {
	file    *dataFile
	offsets Range
	// whole says that the file can be listed as it is.
	whole bool
}

// Salvage finds the files for a range of a log table's bucket. It reads files only if the sound ones of the current snapshot leave
// a gap, and then decodes them fully. Its error is one of the store.
func (s *Survey) Salvage(ctx context.Context, b Bucket, wanted Range) (*Salvage, error) {
	result := &Salvage{survey: s, bucket: b}
	var covered []Range
	for _, f := range s.files[b] {
		// A file with rows below the range is copied like any other, so that they stay deleted.
		if s.isSound(f) && f.entry.offset+f.dead >= wanted.From {
			result.kept = append(result.kept, f)
			covered = append(covered, Range{From: f.entry.offset + f.dead, To: f.end()})
		}
	}
	gaps := wanted.Without(covered)
	if len(gaps) == 0 {
		return result, nil
	}
	found, err := result.findPieces(ctx, gaps)
	if err != nil {
		return nil, err
	}
	for _, gap := range gaps {
		result.fill(gap, found)
	}
	return result, nil
}

// dataFilesOf returns the names of a bucket's data files in the store, the newest first.
func (s *Survey) dataFilesOf(b Bucket) []string {
	if s.stored == nil {
		s.stored = map[Bucket][]string{}
		for name := range s.sizes {
			parsed, err := parseFileName(name)
			if err == nil && !parsed.isDeletes {
				s.stored[parsed.bucket] = append(s.stored[parsed.bucket], name)
			}
		}
	}
	return slices.SortedFunc(slices.Values(s.stored[b]), func(a, b string) int { return cmp.Compare(b, a) })
}

// findPieces reads the files that have offsets in the gaps.
func (v *Salvage) findPieces(ctx context.Context, gaps []Range) (found []piece, err error) {
	kept := map[string]bool{}
	for _, f := range v.kept {
		kept[f.entry.name] = true
	}
	for _, name := range v.survey.dataFilesOf(v.bucket) {
		if kept[name] || len(gaps) == 0 {
			continue
		}
		var pieces []piece
		err := v.survey.admit(ctx, v.survey.sizes[name], func(ctx context.Context) (err error) {
			pieces, err = v.survey.readPieces(ctx, name, gaps)
			return err
		})
		if IsStoreFailure(err) || ctx.Err() != nil {
			return nil, cmp.Or(err, context.Cause(ctx))
		}
		if err != nil {
			v.unreadable = append(v.unreadable, name)
		}
		found = append(found, pieces...)
		for _, p := range pieces { // so that the files which a newer one has replaced are not decoded
			gaps = withoutRange(gaps, p.offsets)
		}
	}
	return found, nil
}

func withoutRange(ranges []Range, taken Range) (left []Range) {
	for _, r := range ranges {
		left = append(left, r.Without([]Range{taken})...)
	}
	return left
}

// readPieces returns a file that has offsets in the gaps as one piece, or with an error those of its row groups that can be read,
// unless it is sorted.
func (s *Survey) readPieces(ctx context.Context, name string, gaps []Range) (pieces []piece, damage error) {
	defer recoverCorrupt(&damage)
	footer, err := lakefile.Open(ctx, s.storage.Store, s.storage.key(name), s.sizes[name])
	if err != nil {
		return nil, err
	}
	summary, err := footer.Summary()
	if err != nil {
		return nil, err
	}
	file := File{Name: name}
	file.setSummary(summary)
	e, err := newEntry(file, 0, 0)
	if err != nil {
		return nil, err
	}
	f := &dataFile{entry: e}
	if !slices.ContainsFunc(gaps, func(gap Range) bool { return gap.From < f.end() && e.offset < gap.To }) {
		return nil, nil
	}
	f.entry.rows = footer.Rows()
	scan, err := s.openAll(ctx, f)
	if err != nil {
		return nil, err
	}
	for group := range scan.file.Groups() {
		scan.toGroup(group)
		offsets := Range{From: f.entry.offset + scan.position, To: f.entry.offset + scan.position + scan.atGroup()}
		partition, err := s.verifyGroup(ctx, scan)
		if IsStoreFailure(err) {
			return nil, err
		}
		if err != nil {
			damage = err
			continue
		}
		f.entry.partition = partition
		pieces = append(pieces, piece{file: f, offsets: offsets})
	}
	if damage != nil && s.def.hasOffsets(f) { // the offsets of a row group are scattered over all of the file's
		return nil, damage
	}
	if damage != nil {
		return pieces, damage
	}
	// A finding may be about the footer's statistics, and Iceberg may be unable to follow from a schema that is not the newest.
	sound, examined := s.sound[name]
	whole := (sound || !examined) && checkFollows(s.def, footer.SchemaID) == nil && s.history.allows(name)
	return []piece{{file: f, offsets: Range{From: f.entry.offset, To: f.end()}, whole: whole}}, nil
}

// fill covers a gap with pieces, each time with the one that reaches furthest.
func (v *Salvage) fill(gap Range, found []piece) {
	for at := gap.From; at < gap.To; {
		var best piece
		next := gap.To // where the next piece begins
		for _, p := range found {
			if p.offsets.From > at {
				next = min(next, p.offsets.From)
			} else if p.offsets.To > max(at, best.offsets.To) {
				best = p
			}
		}
		if best.file == nil {
			v.Gaps = append(v.Gaps, Range{From: at, To: next})
			at = next
			continue
		}
		used := Range{From: at, To: min(best.offsets.To, gap.To)}
		v.pieces = append(v.pieces, piece{file: best.file, offsets: used, whole: best.whole && used == best.offsets})
		at = used.To
	}
}

// RecoveredRows counts those that are taken from other files than the sound ones of the current snapshot.
func (v *Salvage) RecoveredRows() (rows int64) {
	for _, p := range v.pieces {
		rows += p.offsets.Rows()
	}
	return rows
}

// Write returns the change that gives [Survey.Emptied] the bucket up to an offset. It copies the rows of files that cannot be listed
// as they are.
func (v *Salvage) Write(ctx context.Context, end int64) (change Change, err error) {
	s := v.survey
	blank := Blank(s.storage, s.pointer)
	change = blank.newChange(s.def, v.bucket)
	change.To = end
	change.Added, err = s.describeAll(ctx, v.kept)
	if err != nil {
		return Change{}, err
	}
	w, err := blank.newDataWriter(s.def, v.bucket, defaultFileBytes)
	if err != nil {
		return Change{}, err
	}
	defer w.abort()
	for _, p := range v.pieces {
		if p.whole {
			change.Added = append(change.Added, p.file.entry.file())
		} else if err := w.copyRange(ctx, p.file, p.offsets.From-p.file.entry.offset, p.offsets.To-p.file.entry.offset); err != nil {
			return Change{}, err
		}
	}
	copied, err := w.finish(ctx)
	change.Added = append(change.Added, copied...)
	return change, err
}

// Quarantine copies the bucket's damaged data files to where no [Sweeper] deletes them, and returns the keys of the copies. They may
// be all that is left of some rows.
func (v *Salvage) Quarantine(ctx context.Context) (keys []string, err error) {
	for _, name := range v.unreadable {
		key, err := v.survey.storage.quarantine(ctx, name, v.survey.sizes[name])
		if err != nil {
			return nil, err
		}
		keys = append(keys, key)
	}
	return keys, nil
}
