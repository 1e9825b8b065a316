package laketable

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/tidemark-io/tidemark/internal/engine/lake/lakefile"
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
	// unreadable names the data files of the bucket's runs that cannot be read in full.
	unreadable []string
}

// piece is readable rows of a run.
type piece struct {
	run     fileRun
	offsets Range
	// whole says that the run can be listed as it is.
	whole bool
}

// Salvage finds the files for a range of a log table's bucket. It reads files only if the sound ones of the current snapshot leave
// a gap, and then decodes them fully. Its error is one of the store.
func (s *Survey) Salvage(ctx context.Context, b Bucket, wanted Range) (*Salvage, error) {
	result := &Salvage{survey: s, bucket: b}
	var covered []Range
	for _, r := range runsOf(s.files[b]) {
		isSound := r.isComplete() && !r.hasFile(func(f *dataFile) bool { return !s.isSound(f) })
		// A run with rows below the range is copied like any other, so that they stay deleted.
		if isSound && r.live().From >= wanted.From {
			result.kept = append(result.kept, r.files...)
			covered = append(covered, r.live())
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

// storedRuns returns the names of a bucket's data files in the store, run by run, the newest first.
func (s *Survey) storedRuns(b Bucket) [][]string {
	if s.stored == nil {
		s.stored = map[Bucket][][]string{}
		var previous fileName
		for _, name := range slices.Sorted(maps.Keys(s.sizes)) {
			parsed, err := parseFileName(name)
			if err != nil || parsed.isDeletes {
				continue
			}
			runs := s.stored[parsed.bucket]
			if len(runs) == 0 || parsed.runID() != previous.runID() {
				runs = append(runs, nil)
			}
			runs[len(runs)-1] = append(runs[len(runs)-1], name)
			s.stored[parsed.bucket] = runs
			previous = parsed
		}
		for _, runs := range s.stored {
			slices.Reverse(runs)
		}
	}
	return s.stored[b]
}

// findPieces reads the files that have offsets in the gaps.
func (v *Salvage) findPieces(ctx context.Context, gaps []Range) (found []piece, err error) {
	kept := map[string]bool{}
	for _, f := range v.kept {
		kept[f.entry.name] = true
	}
	for _, names := range v.survey.storedRuns(v.bucket) {
		if kept[names[0]] || len(gaps) == 0 {
			continue
		}
		var pieces []piece
		err := v.survey.admit(ctx, v.survey.sizes[names[0]], func(ctx context.Context) (err error) {
			pieces, err = v.survey.readPieces(ctx, names, gaps)
			return err
		})
		if IsStoreFailure(err) || ctx.Err() != nil {
			return nil, cmp.Or(err, context.Cause(ctx))
		}
		if err != nil {
			v.unreadable = append(v.unreadable, names...)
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

// readPieces returns a run that has offsets in the gaps as one piece, or with an error those of its row groups that can be read,
// unless it is sorted.
func (s *Survey) readPieces(ctx context.Context, names []string, gaps []Range) (_ []piece, damage error) {
	defer recoverCorrupt(&damage)
	var files []*dataFile
	whole := true
	for _, name := range names {
		f, schemaID, err := s.describeStored(ctx, name)
		if err != nil {
			return nil, err
		}
		files = append(files, f)
		offsets := firstRun(files).offsets()
		if !slices.ContainsFunc(gaps, func(gap Range) bool { return gap.From < offsets.To && offsets.From < gap.To }) {
			return nil, nil
		}
		// A finding may be about the footer's statistics, and Iceberg may be unable to follow from a schema that is not the newest.
		sound, examined := s.sound[name]
		whole = whole && (sound || !examined) && checkFollows(s.def, schemaID) == nil && s.history.allows(name)
	}
	r := firstRun(files)
	if !r.isComplete() {
		return nil, errors.New("a file of the sorted run is missing")
	}
	for _, f := range files {
		if pieces, err := s.readGroups(ctx, r, f); err != nil {
			return pieces, err
		}
	}
	return []piece{{run: r, offsets: r.offsets(), whole: whole}}, nil
}

// describeStored returns what the name and the footer of a data file say, which is all but its partition.
func (s *Survey) describeStored(ctx context.Context, name string) (_ *dataFile, schemaID int16, _ error) {
	footer, err := lakefile.Open(ctx, s.storage.Store, s.storage.key(name), s.sizes[name])
	if err != nil {
		return nil, 0, err
	}
	summary, err := footer.Summary()
	if err != nil {
		return nil, 0, err
	}
	file := File{Name: name}
	file.setSummary(summary)
	file.Rows = footer.Rows()
	e, err := newEntry(file, 0, 0)
	return &dataFile{entry: e}, footer.SchemaID, err
}

// readGroups decodes a file of a run and sets its partition. It returns the readable row groups that have consecutive offsets, as
// those of a sorted file do not.
func (s *Survey) readGroups(ctx context.Context, r fileRun, f *dataFile) (pieces []piece, damage error) {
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
		if !r.isSorted() {
			pieces = append(pieces, piece{run: r, offsets: offsets})
		}
	}
	return pieces, damage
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
		if best.run.files == nil {
			v.Gaps = append(v.Gaps, Range{From: at, To: next})
			at = next
			continue
		}
		used := Range{From: at, To: min(best.offsets.To, gap.To)}
		v.pieces = append(v.pieces, piece{run: best.run, offsets: used, whole: best.whole && used == best.offsets})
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
			for _, f := range p.run.files {
				change.Added = append(change.Added, f.entry.file())
			}
		} else if err := w.copyRange(ctx, p.run, p.offsets); err != nil {
			return Change{}, err
		}
	}
	copied, err := w.finish(ctx)
	change.Added = append(change.Added, copied...)
	return change, err
}

// Quarantine copies all files of the bucket's damaged runs to where no [Sweeper] deletes them, and returns the keys of the copies. They may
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
