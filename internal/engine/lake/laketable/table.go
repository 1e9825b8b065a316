package laketable

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketypes"
	"github.com/tidemark-io/tidemark/objstore"
)

// Errors to match with errors.Is.
var (
	// ErrUnsupported is a schema, schema change or value that Iceberg cannot represent.
	ErrUnsupported = laketypes.ErrUnsupported
	// ErrStale is a change or definition that belongs to another version of the table. Start the round again.
	ErrStale = errors.New("the Iceberg table has changed")
	// ErrTrimmed is an offset that is no longer there.
	ErrTrimmed = errors.New("the offset was trimmed")
)

// Storage is where one table's files are.
type Storage struct {
	Store objstore.Store
	// Prefix starts every key. It has no trailing slash, and no other table uses it.
	Prefix string
	// URL is the prefix as engines address it.
	URL string
	// Metrics bounds the memory of the files' column metrics. If it is nil, each table holds all of its own.
	Metrics *MetricsCache
	// Sorts is where large sorts keep their rows. If it is nil, they keep them in memory, compressed.
	Sorts *SortSpace
}

func (s Storage) key(name string) string { return s.Prefix + "/" + name }
func (s Storage) url(name string) string { return s.URL + "/" + name }

// Bucket identifies a log of a table.
type Bucket struct {
	// Partition is the id of the partition, which is never reused, or 0 in a table without partitions.
	Partition int64
	Number    int32
}

func (b Bucket) String() string { return fmt.Sprintf("%d/%d", b.Partition, b.Number) }

// MarshalText returns PARTITION/NUMBER.
func (b Bucket) MarshalText() ([]byte, error) { return []byte(b.String()), nil }

// UnmarshalText is the inverse of [Bucket.MarshalText].
func (b *Bucket) UnmarshalText(text []byte) error {
	first, second, _ := strings.Cut(string(text), "/")
	partition, partitionErr := strconv.ParseInt(first, 10, 64)
	number, numberErr := strconv.ParseInt(second, 10, 32)
	*b = Bucket{partition, int32(number)}
	return cmp.Or(partitionErr, numberErr)
}

func (b Bucket) compare(other Bucket) int {
	return cmp.Or(cmp.Compare(b.Partition, other.Partition), cmp.Compare(b.Number, other.Number))
}

// Table is one version of an Iceberg table. It is immutable and safe for concurrent use.
type Table struct {
	storage   Storage
	pointer   string
	version   int64
	json      []byte
	metadata  metadata
	manifests []*manifest // of the current snapshot
	files     map[Bucket][]*dataFile
	// latest is set once the store is known to hold no files of later versions, as it does after a restore.
	latest bool
	// A base that a repair has made differs from its metadata file: edited has lost snapshots, and emptied its files.
	edited, emptied bool
	// continued is set in an emptied base whose snapshots stay.
	continued bool
	// rewritten is set in the base of a commit that replaces all files with an old field id.
	rewritten bool
}

// dataFile is a data file of the current snapshot. Those of a bucket are in the order of [compareFiles].
type dataFile struct {
	entry   *entry
	deletes []*entry
	dead    int64 // deleted rows; in a log table, those with the lowest offsets
}

// names returns the file and its delete files.
func (f *dataFile) names() []string {
	names := []string{f.entry.name}
	for _, d := range f.deletes {
		names = append(names, d.name)
	}
	return names
}

// namesIn returns the data and delete files of a bucket.
func (t *Table) namesIn(b Bucket) (names []string) {
	for _, f := range t.files[b] {
		names = append(names, f.names()...)
	}
	return names
}

// Load reads the version with a pointer. The empty pointer is a table that has no version yet.
func Load(ctx context.Context, storage Storage, pointer string) (*Table, error) {
	return (&Table{storage: storage}).Reload(ctx, pointer)
}

// Reload is [Load], but reads no manifest that t has.
func (t *Table) Reload(ctx context.Context, pointer string) (*Table, error) {
	if pointer == t.pointer {
		return t, nil
	}
	next := &Table{storage: t.storage, pointer: pointer}
	if pointer == "" {
		return next, nil
	}
	var err error
	if _, next.json, err = ReadMetadata(ctx, t.storage, pointer); err != nil {
		return nil, err
	}
	if next.metadata, err = decodeMetadata(next.json); err != nil {
		return nil, fmt.Errorf("%s: %w", t.storage.key(pointer), err)
	}
	next.version, _ = writtenFor(pointer)
	next.latest = t.latest && next.version > t.version
	if next.manifests, err = t.readManifests(ctx, next.metadata.current()); err != nil {
		return nil, err
	}
	return next, next.groupFiles()
}

// ReadMetadata returns the URL and the JSON of the metadata file with a pointer.
func ReadMetadata(ctx context.Context, storage Storage, pointer string) (url string, json []byte, err error) {
	if _, ours := writtenFor(pointer); !ours || !strings.HasSuffix(pointer, metadataSuffix) {
		return "", nil, fmt.Errorf("%.200q does not name an Iceberg metadata file", pointer)
	}
	json, err = storage.getMetadata(ctx, pointer)
	return storage.url(pointer), json, err
}

func (t *Table) groupFiles() error {
	t.files = map[Bucket][]*dataFile{}
	byID := map[uint64]*dataFile{}
	var deletes []*entry
	for _, m := range t.manifests {
		for _, e := range m.entries {
			if e.isDeletes {
				deletes = append(deletes, e)
				continue
			}
			byID[e.dataID] = &dataFile{entry: e}
			t.files[e.bucket] = append(t.files[e.bucket], byID[e.dataID])
		}
	}
	for _, e := range deletes {
		f := byID[e.dataID]
		if f == nil {
			return fmt.Errorf("%s: its data file is not in the table", t.storage.key(e.name))
		}
		f.deletes = append(f.deletes, e)
		f.dead += e.rows
	}
	for _, files := range t.files {
		slices.SortFunc(files, compareFiles)
	}
	return nil
}

// Pointer names the version. It is the metadata file's key below [Storage.Prefix], or empty before the first commit.
func (t *Table) Pointer() string { return t.pointer }

// MetadataURL returns the metadata file as engines address it.
func (t *Table) MetadataURL() string { return t.storage.url(t.pointer) }

// Version grows with each commit.
func (t *Table) Version() int64 { return t.version }

// SchemaID returns the id of the schema that engines see.
func (t *Table) SchemaID() int16 { return int16(t.metadata.CurrentSchemaID) }

// Offset returns the first offset of a bucket that the table does not reflect.
func (t *Table) Offset(b Bucket) int64 { return t.metadata.offsets[b] }

// Ends is [Table.Offset] of each bucket in the version with a pointer. It must not be changed.
type Ends struct {
	Pointer string
	Offsets map[Bucket]int64
}

// Ends copies nothing, and does not keep the table's files in memory.
func (t *Table) Ends() Ends { return Ends{Pointer: t.pointer, Offsets: t.metadata.offsets} }

// Offsets returns [Table.Offset] of each bucket that has had a change, and 0 for each that stands for shared files.
func (t *Table) Offsets() map[Bucket]int64 { return withShared(t.metadata.offsets, t.files) }

// Start returns the first offset that a log table has of a bucket, or [Table.Offset] if it has no rows.
func (t *Table) Start(b Bucket) int64 {
	if len(t.files[b]) == 0 {
		return t.Offset(b)
	}
	return firstRun(t.files[b]).live().From
}

// Bytes returns the size of a bucket's data files.
func (t *Table) Bytes(b Bucket) (bytes int64) {
	for _, f := range t.files[b] {
		bytes += f.entry.bytes
	}
	return bytes
}

// OffsetForBytes returns the highest offset of a log table's bucket from which on it has at least keep bytes, taking the
// rows of a run to be of one size. It is [Table.Start] if the bucket is smaller.
func (t *Table) OffsetForBytes(b Bucket, keep int64) int64 {
	if keep <= 0 {
		return t.Offset(b)
	}
	for _, r := range slices.Backward(runsOf(t.files[b])) {
		if r.bytes >= keep {
			return r.first.offset + max(int64(float64(r.rows)*float64(r.bytes-keep)/float64(r.bytes)), r.dead)
		}
		keep -= r.bytes
	}
	return t.Start(b)
}

// Stats describes the current snapshot.
type Stats struct {
	// Rows leaves out the deleted ones, which are DeletedRows. Bytes is the size of the data and delete files.
	Rows, DeletedRows, DataFiles, DeleteFiles, Bytes, Manifests int64
	// Snapshots is the number that are kept.
	Snapshots  int64
	SnapshotID int64
	Committed  time.Time
}

// Stats describes the current snapshot. It is zero before the first commit.
func (t *Table) Stats() Stats {
	s := Stats{Manifests: int64(len(t.manifests)), Snapshots: int64(len(t.metadata.Snapshots))}
	if s.Snapshots > 0 {
		s.SnapshotID = t.metadata.current().ID
		s.Committed = time.UnixMilli(t.metadata.current().TimestampMs)
	}
	for _, files := range t.files {
		for _, f := range files {
			s.Rows += f.entry.rows - f.dead
			s.DeletedRows += f.dead
			s.DataFiles++
			s.DeleteFiles += int64(len(f.deletes))
			s.Bytes += f.entry.bytes
			for _, d := range f.deletes {
				s.Bytes += d.bytes
			}
		}
	}
	return s
}
