package convert

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/schema/decode"
	"github.com/tidemark-io/tidemark/internal/format/table/formernames"
	"github.com/tidemark-io/tidemark/internal/format/table/softdelete"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// reshaping copies nested fields of rows to columns, and leaves out the excluded fields. JSON without a schema is reshaped as text
// before it is decoded, and other records before they get their logical types. So an excluded value cannot make a record fail.
type reshaping struct {
	excluded exclusions
	copies   []copiedField
	// renamed gives fields and copies the names that their columns have now. It applies last, so other paths have the records' names.
	renamed formernames.Names
	// excludesFromAllKeys is set once rows had a type for which [exclusions.namesKeyOfMap] holds.
	excludesFromAllKeys bool
}

// copiedField is a column that has the value of another field.
type copiedField struct {
	name string
	path []string
	// excluded applies within the value, whose fields have a path below both the column and the original.
	excluded exclusions
	// isTested means that the column is only for the filter. It is then left out of JSON text if onlyDecoded is set, because the
	// filter has read that already, and for plain values if onlyNested is.
	isTested, onlyDecoded, onlyNested bool
}

// parseReshaping takes the renames and drops of the table, or nil.
func parseReshaping(spec protocol.IngestionSpec, former formernames.Names) (*reshaping, error) {
	if spec.Format == protocol.FormatRaw && len(spec.Exclude)+len(spec.Columns) > 0 {
		return nil, errors.New("the format raw has no fields to exclude or to make columns of")
	}
	if len(spec.Columns) > maxPaths {
		return nil, fmt.Errorf("at most %d columns can come from nested fields", maxPaths)
	}
	excluded, err := parseExclusions(spec.Exclude)
	if err != nil {
		return nil, err
	}
	former = withoutReserved(former, spec)
	r := &reshaping{excluded: append(excluded, droppedPaths(former)...), renamed: onlyRenames(former)}
	for _, c := range spec.Columns {
		path, err := parsePath(c.Path)
		if err == nil {
			err = r.checkColumnName(spec, c.Name)
		}
		if err != nil {
			return nil, fmt.Errorf("cannot make the column %.100q of %.100q: %w", c.Name, c.Path, err)
		}
		r.addCopy(copiedField{name: c.Name, path: path})
	}
	return r, r.checkNeededFields(spec)
}

func (r *reshaping) checkColumnName(spec protocol.IngestionSpec, name string) error {
	switch {
	case name == "":
		return errors.New("it needs a name")
	case r.copyNamed(name) != nil, slices.Contains(spec.KeyColumns, name), slices.Contains(addedColumns(spec), name):
		return errors.New("another setting fills that column")
	case name == decode.RestColumn, name == protocol.ChangeColumn, name == deletedField, strings.HasPrefix(name, testedPrefix):
		return errors.New("the name is reserved")
	}
	return nil
}

// addedColumns returns the names of the columns that do not come from the records' values or keys.
func addedColumns(spec protocol.IngestionSpec) []string {
	var names []string
	for _, part := range spec.Include {
		names = append(names, includedPrefix+part)
	}
	if spec.SoftDeletes {
		names = append(names, softdelete.Column)
	}
	return names
}

// checkNeededFields refuses exclusions without which no record could be stored, or a delete would become a row.
func (r *reshaping) checkNeededFields(spec protocol.IngestionSpec) error {
	if _, excluded := r.excluded.field(deletedField); excluded && (spec.Format == protocol.FormatDebezium || spec.Format == "") {
		return fmt.Errorf("cannot exclude %s, which marks the deletes among flattened Debezium events; with the format json it is a field like any other", deletedField)
	}
	return r.checkKept(spec, spec.Options)
}

func (r *reshaping) checkKept(spec protocol.IngestionSpec, options protocol.Options) error {
	for _, name := range slices.Concat(options.PrimaryKey, options.BucketKey) {
		hasOtherSource := r.copyNamed(name) != nil || slices.Contains(spec.KeyColumns, name) || slices.Contains(addedColumns(spec), name)
		if _, excluded := r.excluded.field(name); excluded && !hasOtherSource {
			return fmt.Errorf("cannot exclude %.100q, which is part of the table's key", name)
		}
	}
	return nil
}

func (r *reshaping) addCopy(copied copiedField) {
	belowOriginal, _ := r.excluded.at(copied.path)
	belowColumn, _ := r.excluded.field(copied.name)
	copied.excluded = slices.Concat(belowOriginal, belowColumn)
	r.copies = append(r.copies, copied)
}

// WithoutExcluded removes from a table's columns and fields those that may have values which new settings exclude. Both settings
// pass [CheckSpec].
func WithoutExcluded(columns arrowcast.Version, before, after protocol.IngestionSpec) arrowcast.Version {
	if len(after.Exclude) == 0 {
		return columns
	}
	r, _ := parseReshaping(after, nil)
	// A path with ** may be in any text, so that it would remove all of them at each rebuild.
	after.Exclude = slices.DeleteFunc(slices.Clone(after.Exclude), func(path string) bool {
		return strings.HasPrefix(path, anyDepth.name) && slices.Contains(before.Exclude, path)
	})
	inValues, _ := parseReshaping(after, nil)
	return columns.Keeping(func(f arrowcast.Field) bool {
		if slices.Contains(after.KeyColumns, f.Path[0]) || slices.Contains(addedColumns(after), f.Path[0]) {
			return true
		}
		_, isExcluded := r.exclusionsAt(f.Path)
		within, _ := inValues.exclusionsAt(f.Path)
		hidesFields := f.Type.ID() == arrow.STRING || f.Type.ID() == arrow.MAP
		return !isExcluded && f.Path[0] != decode.RestColumn && (!hidesFields || len(within) == 0)
	})
}

// exclusionsAt is [exclusions.at] for a path in the table.
func (r *reshaping) exclusionsAt(path []string) (within exclusions, excluded bool) {
	if copied := r.copyNamed(path[0]); copied != nil {
		return copied.excluded.at(path[1:])
	}
	return r.excluded.at(path)
}

// copyNamed returns nil if no column of that name is a copy.
func (r *reshaping) copyNamed(name string) *copiedField {
	for i := range r.copies {
		if r.copies[i].name == name {
			return &r.copies[i]
		}
	}
	return nil
}

func (r *reshaping) isEmpty() bool { return len(r.excluded)+len(r.copies)+len(r.renamed) == 0 }

func errOwnField(name string) error {
	return fmt.Errorf("it has a field %.100q of its own, which the column of that name would hide; exclude the field or rename the column", name)
}
