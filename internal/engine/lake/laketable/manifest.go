package laketable

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/apache/iceberg-go"
	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/internal/engine/lake/lakefile"
)

// File is a data or delete file. Nodes exchange it as JSON.
type File struct {
	// Name is the key below [Storage.Prefix].
	Name      string    `json:"name"`
	Partition Partition `json:"partition"`
	// The other fields are copied from [lakefile.Summary].
	Rows    int64                    `json:"rows"`
	Bytes   int64                    `json:"bytes"`
	Splits  []int64                  `json:"splits"`
	Columns map[int]lakefile.Metrics `json:"columns"`
}

func (f *File) setSummary(s lakefile.Summary) {
	f.Rows = s.Rows
	f.Bytes = s.Bytes
	f.Splits = s.Splits
	f.Columns = s.Columns
}

// entry is a file in a manifest.
type entry struct {
	// These are the fields of [File].
	name        string
	partition   Partition
	rows, bytes int64
	splits      []int64
	columns     columnMetrics
	// These are the fields of [fileName].
	bucket           Bucket
	isDeletes        bool
	dataID           uint64
	offset, time     int64
	orderID, bloomID int32
	run              runPart

	snapshotID, sequence int64 // of the commit that added it
	// metrics stands for columns if those are in a [MetricsCache].
	metrics metricsRef
}

func newEntry(f File, snapshotID, sequence int64) (*entry, error) {
	parsed, err := parseFileName(f.Name)
	if err != nil {
		return nil, err
	}
	return &entry{
		name: f.Name, partition: f.Partition, rows: f.Rows, bytes: f.Bytes, splits: f.Splits, columns: f.Columns,
		bucket: parsed.bucket, isDeletes: parsed.isDeletes, dataID: parsed.dataID, offset: parsed.offset, time: parsed.time,
		orderID: parsed.orderID, bloomID: parsed.bloomID, run: parsed.run, snapshotID: snapshotID, sequence: sequence,
	}, nil
}

func (e *entry) file() File {
	return File{Name: e.name, Partition: e.partition, Rows: e.rows, Bytes: e.bytes, Splits: e.splits, Columns: e.columns}
}

// manifest lists either data files or delete files. It is immutable.
type manifest struct {
	name    string
	file    iceberg.ManifestFile
	entries []*entry // without the removed ones
}

// concurrentManifests is how many manifests are read at once. Each takes some MiB while it is decoded.
const concurrentManifests = 8

func (t *Table) readManifests(ctx context.Context, s snapshot) ([]*manifest, error) {
	files, err := readList(ctx, t.storage, nameOf(s.ManifestList))
	if err != nil {
		return nil, err
	}
	known := map[string]*manifest{}
	for _, m := range t.manifests {
		known[m.name] = m
	}
	manifests := make([]*manifest, len(files))
	reads, ctx := errgroup.WithContext(ctx)
	reads.SetLimit(concurrentManifests)
	for i, file := range files {
		manifests[i] = known[nameOf(file.FilePath())]
		if manifests[i] != nil {
			continue
		}
		reads.Go(func() (err error) {
			manifests[i], err = readManifest(ctx, t.storage, file)
			if err == nil {
				t.storage.cacheMetrics(manifests[i])
			}
			return err
		})
	}
	if err := reads.Wait(); err != nil {
		return nil, err
	}
	return manifests, nil
}

func readList(ctx context.Context, storage Storage, name string) (_ []iceberg.ManifestFile, err error) {
	defer recoverCorrupt(&err)
	data, err := storage.getMetadata(ctx, name)
	if err != nil {
		return nil, err
	}
	files, err := iceberg.ReadManifestList(bytes.NewReader(data))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", storage.key(name), err)
	}
	return files, nil
}

func readManifest(ctx context.Context, storage Storage, file iceberg.ManifestFile) (_ *manifest, err error) {
	defer recoverCorrupt(&err)
	m := &manifest{name: nameOf(file.FilePath()), file: file}
	data, err := storage.getMetadata(ctx, m.name)
	if err != nil {
		return nil, err
	}
	if int64(len(data)) != file.Length() { // Avro does not notice a cut between two blocks
		return nil, fmt.Errorf("%s: it has %d bytes, but its manifest list says %d", storage.key(m.name), len(data), file.Length())
	}
	stored, err := iceberg.ReadManifest(file, bytes.NewReader(data), true)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", storage.key(m.name), err)
	}
	for _, s := range stored {
		e, err := newEntry(fileOf(s.DataFile()), s.SnapshotID(), s.SequenceNum())
		if err != nil {
			return nil, err
		}
		m.entries = append(m.entries, e)
	}
	return m, nil
}

func fileOf(d iceberg.DataFile) File {
	f := File{
		Name: nameOf(d.FilePath()), Partition: partitionOf(d.Partition()),
		Rows: d.Count(), Bytes: d.FileSizeBytes(), Splits: d.SplitOffsets(), Columns: columnMetrics{},
	}
	sizes, nans, lower, upper := d.ColumnSizes(), d.NaNValueCounts(), d.LowerBoundValues(), d.UpperBoundValues()
	for id, nulls := range d.NullValueCounts() {
		m := lakefile.Metrics{Bytes: sizes[id], Nulls: nulls, NaNs: -1, Lower: lower[id], Upper: upper[id]}
		if count, known := nans[id]; known {
			m.NaNs = count
		}
		f.Columns[id] = m
	}
	return f
}

// dataFile leaves out the optional sort_order_id. With it, ClickHouse takes overlapping files for one sorted sequence, and returns
// the rows of an ORDER BY unsorted.
func (l layout) dataFile(storage Storage, e *entry) (iceberg.DataFile, error) {
	partition, err := e.partition.values(l.partitions)
	if err != nil {
		return nil, err
	}
	content := iceberg.EntryContentData
	if e.isDeletes {
		content = iceberg.EntryContentPosDeletes
	}
	b, err := iceberg.NewDataFileBuilder(l.spec, content, storage.url(e.name), iceberg.ParquetFile, partition, nil, nil, e.rows, e.bytes)
	if err != nil {
		return nil, err
	}
	sizes, values, nulls, nans := map[int]int64{}, map[int]int64{}, map[int]int64{}, map[int]int64{}
	lower, upper := map[int][]byte{}, map[int][]byte{}
	for id, m := range e.columns {
		if m.Nulls < 0 {
			continue
		}
		sizes[id] = m.Bytes
		values[id] = e.rows
		nulls[id] = m.Nulls
		if m.NaNs >= 0 {
			nans[id] = m.NaNs
		}
		if m.Lower != nil && m.Upper != nil {
			lower[id], upper[id] = m.Lower, m.Upper
		}
	}
	b.ColumnSizes(sizes).ValueCounts(values).NullValueCounts(nulls).NaNValueCounts(nans)
	return b.LowerBoundValues(lower).UpperBoundValues(upper).SplitOffsets(e.splits).Build(), nil
}

// writeManifest writes entries of one kind. Those that the commit removes are marked as deleted.
func (c *commit) writeManifest(ctx context.Context, entries []*entry) (*manifest, error) {
	m := &manifest{}
	content := iceberg.ManifestContentData
	if entries[0].isDeletes {
		content = iceberg.ManifestContentDeletes
	}
	var data bytes.Buffer
	w, err := iceberg.NewManifestWriter(2, &data, c.layout.spec, c.layout.schema, c.snapshotID, iceberg.WithManifestWriterContent(content))
	if err != nil {
		return nil, err
	}
	metrics := c.next.storage.newMetricsReader()
	for _, bare := range entries {
		e := new(*bare)
		e.metrics = metricsRef{}
		if c.addsAll() {
			e.snapshotID = c.snapshotID
		}
		if e.columns, err = metrics.of(ctx, bare); err != nil {
			return nil, err
		}
		file, err := c.layout.dataFile(c.next.storage, e)
		if err != nil {
			return nil, err
		}
		write := w.Existing
		switch {
		case c.removed[e.name] != nil:
			write = w.Delete
		case e.snapshotID == c.snapshotID:
			write = w.Add
		}
		if err := write(iceberg.NewManifestEntry(iceberg.EntryStatusEXISTING, &e.snapshotID, &e.sequence, &e.sequence, file)); err != nil {
			return nil, err
		}
		if c.removed[e.name] == nil {
			m.entries = append(m.entries, e)
		}
	}
	if err := w.Close(); err != nil {
		return nil, err
	}
	if m.name, err = c.next.storage.putMetadata(ctx, c.next.version, manifestSuffix, data.Bytes()); err != nil {
		return nil, err
	}
	if m.file, err = w.ToManifestFile(c.next.storage.url(m.name), int64(data.Len())); err != nil {
		return nil, err
	}
	m.file = m.listed(c.next.version)
	c.next.storage.cacheMetrics(m)
	return m, nil
}

// writeList writes the manifest list of the new snapshot and returns its name.
func (c *commit) writeList(ctx context.Context, parent *int64) (string, error) {
	files := make([]iceberg.ManifestFile, len(c.next.manifests))
	for i, m := range c.next.manifests {
		files[i] = m.listed(c.next.version)
	}
	var data bytes.Buffer
	if err := iceberg.WriteManifestList(2, &data, c.snapshotID, parent, &c.next.version, 0, files); err != nil {
		return "", err
	}
	return c.next.storage.putMetadata(ctx, c.next.version, listSuffix, data.Bytes())
}

// recallsRemovedFiles reports whether a manifest is due to be written again without its removed files.
func (t *Table) recallsRemovedFiles(nowMs int64, policy Policy) bool {
	return slices.ContainsFunc(t.manifests, func(m *manifest) bool { return t.recallsRemoved(m, nowMs, policy.Grace) })
}

// recallsRemoved reports whether a manifest has listed removed files for some time. Their entries have the partition and the
// bounds of deleted rows, which would otherwise stay for as long as the manifest does.
func (t *Table) recallsRemoved(m *manifest, nowMs int64, age time.Duration) bool {
	if m.file.DeletedDataFiles() == 0 {
		return false
	}
	at := slices.IndexFunc(t.metadata.Snapshots, func(s snapshot) bool { return s.ID == m.file.SnapshotID() })
	return at < 0 || nowMs-t.metadata.Snapshots[at].TimestampMs >= age.Milliseconds()
}

// listed returns a manifest's entry in the list of a version, with the sequence numbers that a new manifest inherits.
func (m *manifest) listed(version int64) iceberg.ManifestFile {
	f := m.file
	summaries := f.Partitions()
	for _, summary := range summaries {
		for _, bound := range []*[]byte{summary.LowerBound, summary.UpperBound} {
			if bound != nil && *bound == nil { // iceberg-go would write the empty string as null, and engines would skip the manifest
				*bound = []byte{}
			}
		}
	}
	inherit := func(sequence int64) int64 { return cmp.Or(max(sequence, 0), version) }
	return iceberg.NewManifestFile(2, f.FilePath(), f.Length(), f.PartitionSpecID(), f.SnapshotID()).
		Content(f.ManifestContent()).SequenceNum(inherit(f.SequenceNum()), inherit(f.MinSequenceNum())).Partitions(summaries).
		AddedFiles(f.AddedDataFiles()).ExistingFiles(f.ExistingDataFiles()).DeletedFiles(f.DeletedDataFiles()).
		AddedRows(f.AddedRows()).ExistingRows(f.ExistingRows()).DeletedRows(f.DeletedRows()).Build()
}

func compareEntries(a, b *entry) int {
	return cmp.Or(a.bucket.compare(b.bucket), cmp.Compare(a.name, b.name))
}
