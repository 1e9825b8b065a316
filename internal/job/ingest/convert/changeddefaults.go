package convert

import (
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/schema/decode"
)

// maxChangedDefaults bounds a list, since it is stored in the metadata. The rebuild that applies a full list finds the others.
const maxChangedDefaults = 32

// ChangedDefault is the default that the latest version of a schema gives a field which has another one in the table.
type ChangedDefault struct {
	// Path has the names that the table gives the column, and the fields within it.
	Path []string `json:"path"`
	// JSON is as in [arrowcast.Default], and Former is the table's, likewise.
	JSON   string `json:"json,omitempty"`
	Former string `json:"-"`
}

// MergeDefaults returns a list in which later defaults replace those with the same path. It changes neither argument.
func MergeDefaults(earlier, later []ChangedDefault) []ChangedDefault {
	merged := slices.Clone(earlier)
	for _, changed := range later {
		at := indexOfDefault(merged, changed.Path)
		if at >= 0 {
			merged[at] = changed
		} else if len(merged) < maxChangedDefaults {
			merged = append(merged, changed)
		}
	}
	return merged
}

// ContainsDefault reports whether a result of [MergeDefaults] has a default, or had no room for it.
func ContainsDefault(all []ChangedDefault, d ChangedDefault) bool {
	at := indexOfDefault(all, d.Path)
	if at < 0 {
		return len(all) >= maxChangedDefaults
	}
	return all[at].JSON == d.JSON
}

func indexOfDefault(all []ChangedDefault, path []string) int {
	return slices.IndexFunc(all, func(d ChangedDefault) bool { return slices.Equal(d.Path, path) })
}

// findChangedDefaults compares decoded fields with those that the table has at a path.
func findChangedDefaults(decoded, stored []arrow.Field, path []string) (found []ChangedDefault) {
	for _, f := range decoded {
		at := slices.IndexFunc(stored, func(other arrow.Field) bool { return other.Name == f.Name })
		if at < 0 {
			continue
		}
		within := slices.Concat(path, []string{f.Name})
		latest, differs := f.Metadata.GetValue(decode.MetaDefaultDiffers)
		if differs && f.Metadata.FindKey(decode.MetaDefaultUnfit) < 0 && keepsDefault(stored[at], latest) {
			found = append(found, ChangedDefault{Path: within, JSON: latest, Former: arrowcast.DefaultOf(stored[at]).JSON})
		}
		found = append(found, findChangedDefaults(childrenNamedAs(f.Type, stored[at].Type), arrowcast.Children(stored[at].Type), within)...)
	}
	return found
}

// childrenNamedAs gives the elements of a list or map the names that they have in the table, which may be any.
func childrenNamedAs(decoded, stored arrow.DataType) []arrow.Field {
	if decoded.ID() != stored.ID() {
		return nil
	}
	children := arrowcast.Children(decoded)
	if decoded.ID() != arrow.STRUCT {
		for i, f := range arrowcast.Children(stored) {
			children[i].Name = f.Name
		}
	}
	return children
}

// keepsDefault reports whether a table would store a field's default in the same spelling, by which the decoder recognises it.
func keepsDefault(f arrow.Field, text string) bool {
	checked, err := arrowcast.CheckedDefaults([]arrow.Field{arrowcast.WithDefault(f, arrowcast.Default{JSON: text})})
	return err == nil && arrowcast.DefaultOf(checked[0]).JSON == text
}

// ColumnsWithDefaults returns the columns of a table that some changed defaults are for, with those defaults.
func ColumnsWithDefaults(table *arrow.Schema, changed []ChangedDefault) (columns []arrow.Field) {
	for _, column := range table.Fields() {
		if f, isChanged := withChangedDefaults(column, nil, changed); isChanged {
			columns = append(columns, f)
		}
	}
	return columns
}

func withChangedDefaults(f arrow.Field, parent []string, changed []ChangedDefault) (_ arrow.Field, isChanged bool) {
	path := slices.Concat(parent, []string{f.Name})
	children := arrowcast.Children(f.Type)
	for i := range children {
		child, isChildChanged := withChangedDefaults(children[i], path, changed)
		children[i] = child
		isChanged = isChanged || isChildChanged
	}
	f.Type = arrowcast.WithChildren(f.Type, children)
	at := indexOfDefault(changed, path)
	if at < 0 || !keepsDefault(f, changed[at].JSON) { // the field may have got another type since
		return f, isChanged
	}
	return arrowcast.WithDefault(f, arrowcast.Default{JSON: changed[at].JSON}), true
}
