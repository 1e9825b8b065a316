package laketable

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/apache/iceberg-go"

	"github.com/tidemark-io/tidemark/internal/base/parallel"
	"github.com/tidemark-io/tidemark/objstore"
)

const concurrentFooters = 8

// Depth is how much of each data and delete file [Examine] reads.
type Depth int

// The depths.
const (
	// Sizes compares a listing with the manifests.
	Sizes Depth = iota
	Footers
	// Contents decodes every row, and holds one row group at a time.
	Contents
)

// Finding is a file that a table needs and that is missing or damaged.
type Finding struct {
	// Key is the key of the object in the store.
	Key string
	// Kind is "metadata file", "manifest list", "manifest", "data file" or "delete file".
	Kind    string
	Missing bool
	// Detail says what is wrong with a file that is there.
	Detail string
	// Current is false if only earlier snapshots or versions have the file.
	Current bool
}

// String is the kind, the key and what is wrong.
func (f Finding) String() string { return fmt.Sprintf("%s %s: %s", f.Kind, f.Key, f.Problem()) }

// Problem says what is wrong.
func (f Finding) Problem() string {
	problem := f.Detail
	if f.Missing {
		problem = "it is missing"
	}
	if !f.Current {
		problem += "; the current snapshot does not need it"
	}
	return problem
}

// Survey is what is left of one version of a table.
type Survey struct {
	// Findings has those of the current snapshot first.
	Findings []Finding
	// EngineFiles has the keys of the files that engines have written for commits which were refused.
	EngineFiles []string

	storage Storage
	pointer string
	def     Definition
	depth   Depth
	admit   Admit
	known   map[string]Finding    // by key, from an earlier survey
	sizes   map[string]int64      // of the table's files in the store, by name
	sound   map[string]bool       // by name, for the files that were examined
	stored  map[Bucket][][]string // for [Survey.storedRuns]; nil before its first use

	metadata *metadata // nil if it is lost
	// files has what the readable manifests of the current snapshot list, and allListed says that those are all.
	files     map[Bucket][]*dataFile
	allListed bool
	// unsoundSnapshots counts the snapshots up to the newest one that has a finding.
	unsoundSnapshots int
	// history is nil unless [Survey.KeepHistory] has found snapshots to keep.
	history *keptHistory
}

// ExamineOptions are the options of [Examine].
type ExamineOptions struct {
	Depth Depth
	// Earlier has findings that are taken for granted, as far as this version has their files.
	Earlier []Finding
	// Admit, if set, runs the decoding of each data file, also for [Survey.Salvage].
	Admit Admit
}

// Examine reads the metadata file with a pointer, the manifests of all its snapshots, and their files. Its error is one of the store.
func Examine(ctx context.Context, storage Storage, pointer string, def Definition, o ExamineOptions) (*Survey, error) {
	s := &Survey{
		storage: storage, pointer: pointer, def: def, depth: o.Depth, admit: o.Admit,
		known: map[string]Finding{}, sizes: map[string]int64{}, sound: map[string]bool{}, files: map[Bucket][]*dataFile{},
	}
	if s.admit == nil {
		s.admit = func(ctx context.Context, _ int64, decode func(context.Context) error) error { return decode(ctx) }
	}
	for _, f := range o.Earlier {
		if !f.Missing { // the listing tells whether it has been put back
			s.known[f.Key] = f
		}
	}
	err := listFiles(ctx, storage, "", func(f storedFile) {
		if f.ofEngine {
			s.EngineFiles = append(s.EngineFiles, storage.key(f.name))
		} else {
			s.sizes[f.name] = f.size
		}
	})
	if err != nil {
		return nil, err
	}
	m, err := readMetadataFile(ctx, storage, pointer)
	if err != nil {
		return s, s.note(pointer, true, err)
	}
	s.metadata = &m
	for i, snapshot := range slices.Backward(m.Snapshots) {
		sound, err := s.examineSnapshot(ctx, snapshot, i == len(m.Snapshots)-1)
		if err != nil {
			return nil, err
		}
		if !sound {
			s.unsoundSnapshots = max(s.unsoundSnapshots, i+1)
		}
	}
	for _, earlier := range m.MetadataLog {
		name := nameOf(earlier.File)
		_, err := readMetadataFile(ctx, storage, name)
		if err := s.note(name, false, err); err != nil {
			return nil, err
		}
	}
	return s, nil
}

func readMetadataFile(ctx context.Context, storage Storage, name string) (metadata, error) {
	_, text, err := ReadMetadata(ctx, storage, name)
	if err != nil {
		return metadata{}, err
	}
	m, err := decodeMetadata(text)
	if err != nil {
		return metadata{}, err
	}
	if copied, ok := m.current().Summary[offsetsProperty]; ok && copied != jsonText(m.offsets) {
		return metadata{}, errors.New("its offsets differ from those of its current snapshot")
	}
	return m, nil
}

// IsStoreFailure reports whether an error of reading a table says nothing about its files.
func IsStoreFailure(err error) bool {
	if errors.Is(err, objstore.ErrNotFound) || errors.Is(err, objstore.ErrInvalid) { // the latter is a read beyond the end
		return false
	}
	_, fromStore := errors.AsType[*objstore.Error](err)
	return fromStore || objstore.Retriable(err) || errors.Is(err, objstore.ErrDenied) || errors.Is(err, objstore.ErrClosed) ||
		errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded)
}

// note records the outcome of reading a file, and returns it only if it is a failure of the store.
func (s *Survey) note(name string, current bool, outcome error) error {
	if IsStoreFailure(outcome) {
		return outcome
	}
	s.sound[name] = outcome == nil
	if outcome == nil {
		return nil
	}
	f := Finding{Key: s.storage.key(name), Kind: kindOf(name), Current: current, Missing: errors.Is(outcome, objstore.ErrNotFound)}
	if !f.Missing {
		f.Detail = strings.TrimPrefix(outcome.Error(), f.Key+": ")
	}
	s.Findings = append(s.Findings, f)
	return nil
}

func kindOf(name string) string {
	switch {
	case strings.HasSuffix(name, metadataSuffix):
		return "metadata file"
	case strings.HasSuffix(name, listSuffix):
		return "manifest list"
	case strings.HasSuffix(name, manifestSuffix):
		return "manifest"
	case strings.HasSuffix(name, ".deletes.parquet"):
		return "delete file"
	}
	return "data file"
}

// examineSnapshot reports whether a snapshot is sound, apart from what it shares with later ones.
func (s *Survey) examineSnapshot(ctx context.Context, snapshot snapshot, current bool) (bool, error) {
	before := len(s.Findings)
	listName := nameOf(snapshot.ManifestList)
	listed, err := readList(ctx, s.storage, listName)
	if err != nil {
		return false, s.note(listName, current, err)
	}
	table := &Table{storage: s.storage}
	for _, file := range listed {
		m, err := s.examineManifest(ctx, file, current)
		if err != nil {
			return false, err
		}
		if m != nil && current {
			table.manifests = append(table.manifests, m)
		}
	}
	if current {
		s.allListed = len(table.manifests) == len(listed)
		err := table.groupFiles()
		if err == nil {
			s.files = table.files
		}
		if err != nil && s.allListed { // otherwise the lost manifest is the cause
			s.allListed = false
			return false, s.note(listName, true, err)
		}
	}
	return len(s.Findings) == before, nil
}

// examineManifest returns nil if the manifest cannot be read, or has been examined before.
func (s *Survey) examineManifest(ctx context.Context, file iceberg.ManifestFile, current bool) (*manifest, error) {
	name := nameOf(file.FilePath())
	if _, examined := s.sound[name]; examined {
		return nil, nil
	}
	m, err := readManifest(ctx, s.storage, file)
	if err != nil {
		return nil, s.note(name, current, err)
	}
	s.sound[name] = true
	entries := slices.DeleteFunc(slices.Clone(m.entries), func(e *entry) bool {
		_, examined := s.sound[e.name]
		return examined
	})
	workers := concurrentFooters
	if s.depth == Contents {
		workers = 1
	}
	outcomes := make([]error, len(entries))
	if err := parallel.Each(ctx, len(entries), workers, func(i int) { outcomes[i] = s.examineFile(ctx, entries[i]) }); err != nil {
		return nil, err
	}
	if ctx.Err() != nil { // whose cause may look like damage
		return nil, context.Cause(ctx)
	}
	for i, e := range entries {
		if err := s.note(e.name, current, outcomes[i]); err != nil {
			return nil, err
		}
	}
	s.storage.cacheMetrics(m)
	return m, nil
}

func (s *Survey) examineFile(ctx context.Context, e *entry) error {
	size, stored := s.sizes[e.name]
	earlier, known := s.known[s.storage.key(e.name)]
	switch {
	case !stored:
		return objstore.ErrNotFound
	case size != e.bytes:
		return fmt.Errorf("it has %d bytes, but its manifest says %d", size, e.bytes)
	case known:
		return errors.New(earlier.Detail)
	case s.depth == Sizes:
		return nil
	case e.isDeletes:
		return s.verifyDeletes(ctx, e)
	case s.depth == Footers:
		return s.verifyData(ctx, &dataFile{entry: e})
	}
	return s.admit(ctx, e.bytes, func(ctx context.Context) error { return s.verifyData(ctx, &dataFile{entry: e}) })
}

// Offsets returns [Table.Offsets], or nil if the metadata file is lost.
func (s *Survey) Offsets() map[Bucket]int64 {
	if s.metadata == nil {
		return nil
	}
	return withShared(s.metadata.offsets, s.files)
}

// CurrentIsSound reports whether the current snapshot has no finding.
func (s *Survey) CurrentIsSound() bool { return len(s.Findings) == 0 || !s.Findings[0].Current }

// SnapshotsToExpire counts those that a repair takes away: all if it replaces the current one.
func (s *Survey) SnapshotsToExpire(replacesCurrent bool) int {
	if replacesCurrent && s.metadata != nil {
		return len(s.metadata.Snapshots)
	}
	return s.unsoundSnapshots
}

// Quarantined returns the keys of the files that [Salvage.Quarantine] has set aside.
func (s *Survey) Quarantined() (keys []string) {
	for name := range s.sizes {
		if strings.HasPrefix(name, quarantineFolder) {
			keys = append(keys, s.storage.key(name))
		}
	}
	slices.Sort(keys)
	return keys
}

// Range is the offsets [From, To) of a bucket.
type Range struct {
	From, To int64
}

// Rows returns the number of offsets, or 0 if To is below From.
func (r Range) Rows() int64 { return max(r.To-r.From, 0) }

// String names the first and the last offset.
func (r Range) String() string { return fmt.Sprintf("offsets %d to %d", r.From, r.To-1) }

// Gaps returns the parts of a range of a log table's bucket for which the current snapshot lists no file. It returns none if the
// snapshot cannot be read.
func (s *Survey) Gaps(b Bucket, r Range) []Range {
	if !s.allListed {
		return nil
	}
	return gaps(s.files[b], r)
}

// Gaps returns the parts of a range of a log table's bucket for which the table has no file.
func (t *Table) Gaps(b Bucket, r Range) []Range { return gaps(t.files[b], r) }

func gaps(files []*dataFile, r Range) []Range {
	var covered []Range
	for _, run := range runsOf(files) {
		covered = append(covered, run.live())
	}
	return r.Without(covered)
}

// Without returns what is left of r when other ranges are taken out.
func (r Range) Without(others []Range) (left []Range) {
	for _, other := range slices.SortedFunc(slices.Values(others), func(a, b Range) int { return cmp.Compare(a.From, b.From) }) {
		if end := min(other.From, r.To); r.From < end {
			left = append(left, Range{From: r.From, To: end})
		}
		r.From = max(r.From, other.To)
	}
	if r.From < r.To {
		left = append(left, r)
	}
	return left
}
