package rebuild

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// plan is what a reshape makes of one version of a table.
type plan struct {
	schema  *arrow.Schema
	options protocol.Options
	// inputs has for each new column the old ones whose values it gets: none if it is added, several if one is renamed to another.
	inputs map[string][]string
	// oldKey is the old primary key, with the new names.
	oldKey []string
	// retypesKey is set if a column of the new key gets a type in which two of its values may be one, as 1.5 and 1.50 are.
	retypesKey bool
	// keepsRecordKeys is set if consumers of the changelog know each row by the same key as before.
	keepsRecordKeys bool
	where           *rowFilter
	// keepRule is the rule of the reshape if rows can have the same new key, and otherwise nil.
	keepRule *keepRule
	// restChanges is set by the callers that convert rows, since it needs the table's earlier versions.
	restChanges tableservice.RestChanges
}

// newPlan checks the names in a reshape. The catalog checks the result.
func newPlan(shape protocol.Reshape, old *arrow.Schema, options protocol.Options) (*plan, error) {
	for _, name := range slices.Concat(shape.Drop, slices.Sorted(maps.Keys(shape.Rename))) {
		if !old.HasField(name) {
			return nil, invalid("the table has no column %.200q; to change the field of a struct, use 'table alter'", name)
		}
	}
	renames := routing.Renames(shape.Rename)
	p := &plan{inputs: map[string][]string{}, oldKey: renames.Names(options.PrimaryKey)}
	fields, err := p.retype(p.keep(shape, old), shape)
	if err != nil {
		return nil, err
	}
	p.options = reshapeOptions(options, old, shape)
	for _, name := range shape.Drop {
		if name == options.RowTTLColumn {
			return nil, invalid("rows expire by column %q; to drop it, first change the row TTL with 'table alter'", name)
		}
		if use := p.useInLayout(name, old); use != "" && indexOf(fields, name) < 0 {
			return nil, invalid("column %q is part of the %s; to drop it, give the table another %[2]s too", name, use)
		}
	}
	if p.where, err = newRowFilter(shape.Where, old); err != nil {
		return nil, err
	}
	for i := range fields {
		isKey := slices.Contains(p.options.PrimaryKey, fields[i].Name)
		for _, name := range p.inputs[fields[i].Name] {
			former := old.Field(old.FieldIndices(name)[0]).Type
			mayEqual := !arrow.IsInteger(former.ID()) && !rowcodec.IsText(fields[i].Type) && !arrow.TypeEqual(former, fields[i].Type)
			p.retypesKey = p.retypesKey || (isKey && mayEqual)
		}
		fields[i].Nullable = fields[i].Nullable && !isKey
		joinsKey := isKey && !slices.Contains(p.oldKey, fields[i].Name)
		if joinsKey && arrowcast.IsInferred(fields[i], false) { // an ingestion could not widen it in place
			fields[i] = arrowcast.WithInferred(fields[i], false)
		}
	}
	p.schema = arrow.NewSchema(fields, nil)
	p.keepsRecordKeys = p.hasRecordKeysOf(old, options.PrimaryKey)
	rule, err := newKeepRule(shape, p.schema, p.options, len(p.oldKey) > 0)
	if err != nil {
		return nil, err
	}
	if p.mayMerge() {
		p.keepRule = rule
	}
	return p, nil
}

// useInLayout names the setting of the new table that has a column of the old one, or returns "".
func (p *plan) useInLayout(name string, old *arrow.Schema) string {
	isPartitionedBy := func(text string) bool { return routing.ParsePartitionField(text, old).Column == name }
	switch {
	case slices.Contains(p.options.PrimaryKey, name):
		return "primary key"
	case slices.Contains(p.options.BucketKey, name):
		return "bucket key"
	case slices.ContainsFunc(p.options.PartitionBy, isPartitionedBy):
		return "partitioning"
	}
	return ""
}

// keep returns the columns that are not dropped, with their new names. One that is renamed to an existing one takes that one's type.
func (p *plan) keep(shape protocol.Reshape, old *arrow.Schema) (fields []arrow.Field) {
	for _, f := range old.Fields() {
		if slices.Contains(shape.Drop, f.Name) {
			continue
		}
		former := f.Name
		f.Name = routing.Renames(shape.Rename).Name(former)
		p.inputs[f.Name] = append(p.inputs[f.Name], former)
		at := indexOf(fields, f.Name)
		switch {
		case at < 0:
			fields = append(fields, f)
		case former == f.Name:
			fields[at] = f
		}
	}
	return fields
}

func (p *plan) retype(fields []arrow.Field, shape protocol.Reshape) ([]arrow.Field, error) {
	for _, f := range fieldsOf(shape.Types) {
		if indexOf(fields, f.Name) < 0 {
			return nil, invalid("the table has no column %.200q to give a type; after a rename, use the new name", f.Name)
		}
	}
	for _, f := range slices.Concat(fieldsOf(shape.Types), fieldsOf(shape.Add)) {
		if f.Name == "" {
			return nil, invalid("the name of a column is empty")
		}
		at := indexOf(fields, f.Name)
		if at < 0 {
			fields = append(fields, f)
			continue
		}
		f.Nullable = f.Nullable && fields[at].Nullable
		if arrowcast.DefaultOf(fields[at]) != (arrowcast.Default{}) && !arrowcast.SetsDefault(f) {
			var err error
			if f, err = arrowcast.RetypeDefault(fields[at], f); err != nil {
				return nil, invalid("%v", err)
			}
		}
		fields[at] = f
	}
	if indexOf(fields, "") >= 0 && slices.Contains(slices.Collect(maps.Values(shape.Rename)), "") {
		return nil, invalid("the new name of a column is empty")
	}
	return fields, nil
}

func fieldsOf(s protocol.Schema) []arrow.Field {
	if s.Schema == nil {
		return nil
	}
	return arrowcast.PlainSchema(s.Schema).Fields()
}

func indexOf(fields []arrow.Field, name string) int {
	return slices.IndexFunc(fields, func(f arrow.Field) bool { return f.Name == name })
}

// reshapeOptions keeps every option that the reshape does not name.
func reshapeOptions(old protocol.Options, schema *arrow.Schema, shape protocol.Reshape) protocol.Options {
	renames := routing.Renames(shape.Rename)
	o := old
	o.PrimaryKey = renames.Names(old.PrimaryKey)
	o.BucketKey = renames.Names(old.BucketKey)
	o.VersionColumn = renames.Name(old.VersionColumn)
	o.RowTTLColumn = renames.Name(old.RowTTLColumn)
	if !tablecatalog.IsUnsorted(old.SortBy) {
		o.SortBy = keptColumns(old.SortBy, shape)
	}
	o.BloomFilter = keptColumns(old.BloomFilter, shape)
	o.PartitionBy = nil
	for _, text := range old.PartitionBy {
		field := routing.ParsePartitionField(text, schema)
		text = renames.Name(field.Column)
		if field.Period != "" {
			text = field.Period + "(" + text + ")"
		}
		o.PartitionBy = append(o.PartitionBy, text)
	}
	o.Aggregates = nil
	for name, function := range old.Aggregates {
		if o.Aggregates == nil {
			o.Aggregates = map[string]string{}
		}
		o.Aggregates[renames.Name(name)] = function
	}

	o.Buckets = cmp.Or(shape.Buckets, old.Buckets)
	if shape.PartitionBy != nil {
		o.PartitionBy = shape.PartitionBy
	}
	if shape.PrimaryKey != nil {
		if slices.Equal(old.BucketKey, old.PrimaryKey) { // it was the default
			o.BucketKey = nil
		}
		o.PrimaryKey = shape.PrimaryKey
	}
	if shape.BucketKey != nil {
		o.BucketKey = shape.BucketKey
	}
	if len(o.PrimaryKey) > 0 {
		o.LogRetentionMs = 0
	} else {
		o.Merge = ""
	}
	return o
}

// keptColumns returns the new names of those columns that a reshape does not drop, each once.
func keptColumns(names []string, shape protocol.Reshape) (kept []string) {
	for _, former := range names {
		name := routing.Renames(shape.Rename).Name(former)
		if !slices.Contains(shape.Drop, former) && !slices.Contains(kept, name) {
			kept = append(kept, name)
		}
	}
	return kept
}

// keepsKey reports whether the new primary key has the columns of the old one and no others.
func (p *plan) keepsKey() bool {
	return !p.lacksOldKey() && len(p.oldKey) == len(p.options.PrimaryKey)
}

// mayMerge reports whether two rows can have the same new primary key.
func (p *plan) mayMerge() bool { return p.lacksOldKey() || p.retypesKey }

// lacksOldKey reports whether there is a new primary key that does not contain an old one.
func (p *plan) lacksOldKey() bool {
	isLeftOut := func(name string) bool { return !slices.Contains(p.options.PrimaryKey, name) }
	return len(p.options.PrimaryKey) > 0 && (len(p.oldKey) == 0 || slices.ContainsFunc(p.oldKey, isLeftOut))
}

// checkCopyable refuses what cannot be made of the table's own rows and changes.
func (p *plan) checkCopyable() error {
	switch {
	case len(p.oldKey) > 0 && len(p.options.PrimaryKey) == 0:
		return invalid("a table keeps having a primary key, since a log could not follow its updates and deletes")
	case p.options.VersionedDeletes && !p.keepsKey():
		return invalid("a table with versioned deletes keeps the columns of its primary key, since it remembers its deletes only by those")
	}
	return nil
}

// notes explains the consequences of a rebuild that a user may not expect.
func (p *plan) notes(old protocol.Options, refill *Refill) (notes []string) {
	for _, f := range p.schema.Fields() {
		if inputs := p.inputs[f.Name]; len(inputs) > 1 {
			notes = append(notes, fmt.Sprintf("Column %q gets the values of %s.", f.Name, strings.Join(inputs, " and ")))
		}
	}
	if len(old.PrimaryKey) == 0 && len(p.options.PrimaryKey) > 0 && (old.RetentionMs > 0 || old.RetentionBytes > 0) {
		notes = append(notes, "With a primary key, the retention shortens only the changelog: rows no longer expire, unless you set --row-ttl.")
	}
	if old.RowTTLMs > 0 && refill != nil {
		notes = append(notes, "Rows that have expired come back if the topic has them, and expire again within minutes of the swap. "+
			"Their records count for the merge rule if their key was written again.")
	}
	if p.keepRule != nil && len(p.options.Aggregates) > 0 {
		notes = append(notes, "Of rows with the same new key, one stays as it is. The values of the others are not added to its aggregates.")
	}
	if len(p.options.PrimaryKey) == 0 && old.RetentionBytes > 0 {
		notes = append(notes, "The retention in bytes applies to each new bucket, so one that gets more rows than before loses its oldest.")
	}
	notes = append(notes, p.where.notes()...)
	if p.where != nil {
		notes = append(notes, "The rows that are left out stay in the old table until that expires, or 'tidemark table purge' erases it.")
	}
	if len(old.PrimaryKey) > 0 && refill == nil {
		notes = append(notes, "The new changelog begins with the current rows. Earlier updates and deletes are only in the old table, and expire with it. "+
			"A row may get a later time, as when the changelog no longer has its last change.")
	}
	if len(old.PrimaryKey) > 0 && !p.keepsRecordKeys && !refill.isOfView() {
		notes = append(notes, "The records of the changelog get other keys, and no deletes for the former ones. "+
			"A consumer that keeps a copy of the table must empty it, and begin again at the earliest offset.")
	}
	if len(p.options.SortBy) < len(old.SortBy) || len(p.options.BloomFilter) < len(old.BloomFilter) {
		notes = append(notes, "A column that is dropped also leaves the lake's sort order and Bloom filters.")
	}
	if old.Lake {
		notes = append(notes, "Engines see the Iceberg table without the earlier snapshots. "+
			"For an earlier time, DuckDB shows no rows instead of an error, unless it uses Tidemark's catalog.")
	}
	return notes
}
