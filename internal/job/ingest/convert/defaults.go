package convert

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/format/schema/decode"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// computedDefault matches what Debezium gives as the default of a time or UUID that a function computes, such as now().
var computedDefault = regexp.MustCompile(`^"(1970-01-01(T00:00:00[.0]*Z?)?|00:00:00[.0]*Z?|00000000-0000-0000-0000-000000000000)"$`)

// emptyDefault matches the other defaults that Debezium gives in place of a function or a sequence, as they are written.
var emptyDefault = regexp.MustCompile(`^(0(\.0*)?|"(|\{\}|AA==|\\\\x00|0(\.0*)?)")$`)

// Backfill says what is known of the values that a source's older rows got when it added a column. It sends no events for them.
type Backfill int

const (
	// BackfillKnown means that they have the default in the event's schema, or else null.
	BackfillKnown Backfill = iota
	// BackfillUnsure means that the default, such as 0, is either their value or stands for a function.
	BackfillUnsure
	// BackfillUnknown means that they have values which no event gives. The column is serial, is computed as by now(), or takes no null
	// and has no default, because it is an identity column or the migration has dropped the default again.
	BackfillUnknown
)

// BackfillOf takes a column that the event before this one lacks.
func (e *Event) BackfillOf(name string) Backfill {
	if e.written == nil || !e.written.Schema().HasField(name) {
		return BackfillKnown
	}
	at := e.written.Schema().FieldIndices(name)[0]
	f := e.written.Schema().Field(at)
	text := arrowcast.DefaultOf(f).JSON
	logical, _ := f.Metadata.GetValue(decode.MetaConnectName)
	isTime := strings.HasPrefix(logical, "io.debezium.time.") || isTemporal(f.Type)
	switch isEmpty := emptyDefault.MatchString(text); {
	case text == "" && f.Metadata.FindKey(decode.MetaRequired) >= 0 && f.Metadata.FindKey(decode.MetaDefaultUnfit) < 0, isSerial(f):
		return BackfillUnknown
	case !isTime && !e.MayBeFromPostgreSQL(): // other databases have a stand-in only for times
		return BackfillKnown
	case computedDefault.MatchString(text), isEmpty && isTime:
		return BackfillUnknown
	case isEmpty && !containsJSON(e.written.Column(at), text): // a row with that very value shows that it is a constant
		return BackfillUnsure
	}
	return BackfillKnown
}

func isSerial(written arrow.Field) bool {
	return strings.HasSuffix(sourceTypeOf(written.Metadata), "SERIAL")
}

// containsJSON reports whether any of some values is written as a text.
func containsJSON(values arrow.Array, text string) bool {
	var value []byte
	for row := range values.Len() {
		value = arrowtext.AppendJSON(value[:0], values, row)
		if string(value) == text {
			return true
		}
	}
	return false
}

// defaultDoubts collects what decoded fields say about defaults that a table cannot follow.
type defaultDoubts struct {
	unfit   string // the path of such a field that the table lacks, or empty
	differs bool
	changed []ChangedDefault
}

// note does nothing if d is nil.
func (d *defaultDoubts) note(written arrow.Field, to destination) {
	if d == nil || written.Metadata.Len() == 0 {
		return
	}
	isNew := to.field.Name == ""
	if isNew && !to.isLeftOut && written.Metadata.FindKey(decode.MetaDefaultUnfit) >= 0 {
		d.noteUnfit(to)
	}
	d.differs = d.differs || (!isNew && written.Metadata.FindKey(decode.MetaDefaultDiffers) >= 0)
}

// noteUnfit does nothing if d is nil.
func (d *defaultDoubts) noteUnfit(to destination) {
	if d != nil {
		d.unfit = to.path[1:]
	}
}

// CheckNewDefaults returns an error if a table would gain a field without its default, so that its older rows would be null.
func (c *Converter) CheckNewDefaults(changes *Changes) error {
	doubts := changes.types.doubts
	if doubts == nil || doubts.unfit == "" || c.spec.IgnoreExtra {
		return nil
	}
	return fmt.Errorf("the new field %q has a default that a table cannot keep, such as one above %d bytes or not of its type; exclude the field, or add it "+
		"with 'tidemark table alter', which leaves it null in the older rows", doubts.unfit, arrowcast.MaxDefaultBytes)
}

// withDefault gives a field of its logical type the default that it had as it was written. Only a field that the table lacks needs one.
func (l logicalTypes) withDefault(f, written arrow.Field, to destination) arrow.Field {
	if to.field.Name != "" || to.isLeftOut {
		return f
	}
	value := arrowcast.ConstantOf(written)
	if value == nil || isSerial(written) {
		return f
	}
	data, err := l.values(arrowcast.Repeat(written.Type, value, 1).Data(), written.Metadata, to)
	if err != nil {
		l.doubts.noteUnfit(to)
		return f
	}
	converted := array.MakeFromData(data)
	d := arrowcast.ConstantFrom(converted)
	marked := arrowcast.WithDefault(f, d)
	switch {
	case converted.IsNull(0), l.debezium && computedDefault.MatchString(d.JSON):
		return f
	case arrowcast.ConstantOf(marked) == nil:
		l.doubts.noteUnfit(to)
		return f
	}
	return marked
}

// withDefaultAsText gives an [untypedField] the JSON of its column's default as its own.
func withDefaultAsText(untyped, column arrow.Field) arrow.Field {
	if arrowcast.ConstantOf(column) == nil {
		return untyped
	}
	quoted := arrowtext.AppendJSONString(nil, arrowcast.DefaultOf(column).JSON)
	return arrowcast.WithDefault(untyped, arrowcast.Default{JSON: string(quoted)})
}

// copiedDefault returns the default of a column that copies the field at a path: its value within the outermost default on the way.
func copiedDefault(row arrow.DataType, path []string) arrowcast.Default {
	for i, name := range path {
		parent, isStruct := row.(*arrow.StructType)
		if !isStruct {
			break
		}
		f, found := parent.FieldByName(name)
		if !found {
			break
		}
		if value := arrowcast.ConstantOf(f); value != nil {
			if _, within, err := valuesAt(arrowcast.Repeat(f.Type, value, 1), path[i+1:]); err == nil {
				return arrowcast.ConstantFrom(within)
			}
		}
		row = f.Type
	}
	return arrowcast.Default{}
}

// FormerlyLeftOut adds to some paths those of the fields that a definition stores after a change of its settings, and may have left
// out before.
func FormerlyLeftOut(paths []string, before, after protocol.IngestionSpec) []string {
	paths = slices.Clone(paths)
	for _, path := range before.Exclude {
		if !slices.Contains(after.Exclude, path) {
			paths = append(paths, path)
		}
	}
	for _, c := range after.Columns {
		if !slices.Contains(before.Columns, c) {
			paths = append(paths, `"`+strings.ReplaceAll(c.Name, `"`, `""`)+`"`)
		}
	}
	slices.Sort(paths)
	paths = slices.Compact(paths)
	_, err := parseExclusions(paths) // there may be too many
	if err != nil || (before.IgnoreExtra && !after.IgnoreExtra) {
		return []string{anyName.name}
	}
	return paths
}

// WithholdDefaults takes a result of [FormerlyLeftOut]. A table that gains such a field gets no default for it, because the records of
// its older rows may have had other values.
func (c *Converter) WithholdDefaults(paths []string) {
	c.leftOut, _ = parseExclusions(paths)
}

// WasLeftOut reports whether a column is among those of [Converter.WithholdDefaults].
func (c *Converter) WasLeftOut(column string) bool {
	_, isLeftOut := c.leftOut.field(column)
	return isLeftOut
}

// leftOutWithin returns the paths that are left out within a child array of a value, and whether all of that is.
func (d destination) leftOutWithin(parent arrow.DataType, name string) (exclusions, bool) {
	switch {
	case d.isLeftOut:
		return nil, true
	case parent.ID() == arrow.MAP:
		return d.leftOut.everyField(), false
	case parent.ID() != arrow.STRUCT || d.isEntry:
		return d.leftOut, false
	}
	return d.leftOut.field(name)
}
