package laketable

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"math"
	"slices"

	"github.com/tidemark-io/tidemark/internal/base/parallel"
	"github.com/tidemark-io/tidemark/internal/engine/lake/lakefile"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
)

// ErrNeedsRewrite is a commit with a schema under which engines would misread some files. See [Rewrite].
var ErrNeedsRewrite = errors.New("a column was widened or added with a default, and the older files must be rewritten first")

// NeedsRewrite reports whether the next commit must be that of a [Rewrite]. t may be nil.
func (t *Table) NeedsRewrite(def Definition) bool {
	return t != nil && t.pointer != "" && def.outdates(int16(t.metadata.CurrentSchemaID))
}

// outdates reports whether engines would see null in place of some values if they read a file of a version under the newest: a field
// has another id, or was added with a default, which Iceberg's format 2 cannot state.
func (d Definition) outdates(schemaID int16) bool {
	version, err := d.version(schemaID)
	return err == nil && (d.newest().Renumbers(version) || d.newest().Fills(version))
}

// FilesWithDroppedColumns returns the names of the data files that have values of a column or field that the newest schema lacks. It
// reads the footer of every file, unless nothing was ever dropped.
func (t *Table) FilesWithDroppedColumns(ctx context.Context, def Definition) (map[string]bool, error) {
	hasDropped := func(v arrowcast.Version) bool { return !def.newest().Has(v) }
	if !slices.ContainsFunc(def.Versions, hasDropped) {
		return nil, nil
	}
	files := slices.Concat(slices.Collect(maps.Values(t.files))...)
	versions, errs := make([]arrowcast.Version, len(files)), make([]error, len(files))
	err := parallel.Each(ctx, len(files), concurrentFooters, func(i int) {
		footer, err := lakefile.Open(ctx, t.storage.Store, t.storage.key(files[i].entry.name), files[i].entry.bytes)
		if err == nil {
			versions[i], err = def.version(footer.SchemaID)
		}
		errs[i] = err
	})
	if err := cmp.Or(err, cmp.Or(errs...)); err != nil {
		return nil, err
	}
	names := map[string]bool{}
	for i, f := range files {
		if hasDropped(versions[i]) {
			names[f.entry.name] = true
		}
	}
	return names, nil
}

// Rewrite replaces the files that have a column of a type that engines cannot read as its new one, and those that lack a column
// with a default. In the new files a widened column has a new field id. One commit swaps them all and sets the schema, so no snapshot
// has a file that lacks values of its schema. It is not safe for concurrent use.
type Rewrite struct {
	table *Table
	def   Definition
	// replacements has an entry for the first file of each run that was examined. It is empty for one that can stay.
	replacements map[*entry][]File
}

// NewRewrite does no I/O.
func (t *Table) NewRewrite(def Definition) *Rewrite {
	return &Rewrite{table: t, def: def, replacements: map[*entry][]File{}}
}

// Continues reports whether the work done so far is valid for a table and its definition. r may be nil.
func (r *Rewrite) Continues(t *Table, def Definition) bool {
	return r != nil && r.table.storage.Prefix == t.storage.Prefix && r.table.pointer == t.pointer && !def.outdates(r.def.newest().ID)
}

// Admit runs the decoding or rewriting of a file of so many bytes once there is memory for it.
type Admit func(ctx context.Context, fileBytes int64, rewrite func(context.Context) error) error

// Bucket returns the change that replaces a bucket's files. It leaves out the rows of a log table below start. After an error it may
// be called again, and goes on with the run that failed.
func (r *Rewrite) Bucket(ctx context.Context, b Bucket, start int64, admit Admit) (Change, error) {
	if r.def.keyed() {
		start = 0
	}
	change := r.table.newChange(r.def, b)
	change.SameRows = start <= r.table.Start(b)
	for _, run := range runsOf(r.table.files[b]) {
		c := trimmedTo(run, start)
		if c.dead >= run.rows {
			change.Removed = append(change.Removed, run.names()...)
			continue
		}
		if _, examined := r.replacements[run.first]; !examined {
			if err := admit(ctx, run.bytes, func(ctx context.Context) error { return r.replace(ctx, b, c) }); err != nil {
				return Change{}, err
			}
		}
		if added := r.replacements[run.first]; len(added) > 0 {
			change.Added = append(change.Added, added...)
			change.Removed = append(change.Removed, run.names()...)
		}
	}
	return change, nil
}

func (r *Rewrite) replace(ctx context.Context, b Bucket, c candidate) error {
	storage := r.table.storage
	footer, err := lakefile.Open(ctx, storage.Store, storage.key(c.run.first.name), c.run.first.bytes)
	if err != nil {
		return err
	}
	if checkFollows(r.def, footer.SchemaID) == nil { // engines read it correctly as it is
		r.replacements[c.run.first] = nil
		return nil
	}
	added, err := r.table.rewriteRuns(ctx, r.def, b, []candidate{c}, defaultShape)
	if err == nil {
		r.replacements[c.run.first] = added
	}
	return err
}

// rewriteRuns writes the rows of some runs that are not dead as files of a bucket.
func (t *Table) rewriteRuns(ctx context.Context, def Definition, b Bucket, group []candidate, shape runShape) ([]File, error) {
	w, err := t.newDataWriter(def, b, math.MaxInt64)
	if err != nil {
		return nil, err
	}
	defer w.abort()
	w.shape = shape
	for _, c := range group {
		if def.keyed() {
			err = w.copyLive(ctx, c.run)
		} else {
			err = w.copyRange(ctx, c.run, c.live())
		}
		if err != nil {
			return nil, err
		}
	}
	return w.finish(ctx)
}

// Commit is [Table.Commit] for the changes of all buckets. It sets the schema that the rewrite began with.
func (r *Rewrite) Commit(ctx context.Context, changes []Change, policy Policy) (*Table, error) {
	base := *r.table
	base.rewritten = true
	return base.Commit(ctx, r.def, changes, policy)
}
