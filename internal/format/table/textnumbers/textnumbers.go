// Package textnumbers words the warnings for numbers that a table keeps or compares as text.
package textnumbers

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/format/arrow/filter"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const effect = `so "9" is greater than "10"`

// InMergeRule has a warning for each text column by whose order a table keeps one value of a key.
func InMergeRule(options protocol.Options, schema *arrow.Schema) (warnings []string) {
	for _, f := range schema.Fields() {
		use := options.Aggregates[f.Name]
		if f.Name == options.VersionColumn {
			use = "version"
		}
		if use != "" && rowcodec.IsText(f.Type) {
			warnings = append(warnings, fmt.Sprintf("the %s column %q is compared as text, %s; if it holds numbers, give it a numeric type", use, f.Name, effect))
		}
	}
	return warnings
}

// UndeclaredInMergeRule returns the first column of [InMergeRule] that is not among the declared ones, which may be nil, or "".
func UndeclaredInMergeRule(options protocol.Options, schema, declared *arrow.Schema) string {
	for _, f := range schema.Fields() {
		aggregate := options.Aggregates[f.Name]
		isCompared := f.Name == options.VersionColumn || aggregate == "min" || aggregate == "max"
		if isCompared && rowcodec.IsText(f.Type) && (declared == nil || !declared.HasField(f.Name)) {
			return f.Name
		}
	}
	return ""
}

// number matches the text of a number. Zeros in front are left out, since they show that the writer has seen to the order.
var number = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^-?(?:0|[1-9]\d*)(?:\.\d+)?$`) })

// InWrite is [InMergeRule] for the columns whose first value in some rows is a number.
func InWrite(options protocol.Options, table *arrow.Schema, rows arrow.RecordBatch) []string {
	if options.VersionColumn == "" && len(options.Aggregates) == 0 {
		return nil
	}
	var numeric []arrow.Field
	for i, values := range rows.Columns() {
		name := rows.ColumnName(i)
		if name != options.VersionColumn && options.Aggregates[name] == "" {
			continue
		}
		if fields, found := table.FieldsByName(name); found && rowcodec.IsText(fields[0].Type) && beginsWithNumber(values) {
			numeric = append(numeric, fields[0])
		}
	}
	if numeric == nil {
		return nil
	}
	return InMergeRule(options, arrow.NewSchema(numeric, nil))
}

func beginsWithNumber(values arrow.Array) bool {
	texts, isText := values.(array.StringLike)
	if !isText {
		return arrowtext.IsNumber(values.DataType())
	}
	for row := range texts.Len() {
		if texts.IsValid(row) {
			return number().MatchString(texts.Value(row))
		}
	}
	return false
}

// InColumnOfNumbers has a warning if a column whose values are numbers is text, or a list of text.
func InColumnOfNumbers(column arrow.Field) []string {
	if !rowcodec.IsText(itemType(column.Type)) {
		return nil
	}
	return []string{fmt.Sprintf("the numbers in column %q are kept and compared as text, %s", column.Name, effect)}
}

// sampledValues is how many of a field's values [Finder.Find] looks at.
const sampledValues = 16

// Finder finds numbers among the texts of consecutive rows. Its zero value is ready for use.
type Finder struct {
	// lengths has the length of each field's latest number, by its joined path, or notNumbers once it has had other text.
	lengths map[string]int
}

const notNumbers = -1

// Find returns the paths of the text columns and fields whose latest values were numbers. known are those before some rows, and stay
// as they are.
func (n *Finder) Find(known [][]string, rows arrow.RecordBatch) (paths [][]string) {
	if n.lengths == nil {
		n.lengths = map[string]int{}
	}
	var visit func(path []string, values arrow.Array)
	visit = func(path []string, values arrow.Array) {
		switch values := values.(type) {
		case *array.Struct:
			for i, f := range values.DataType().(*arrow.StructType).Fields() {
				visit(append(slices.Clip(path), f.Name), values.Field(i))
			}
		case *array.List:
			visit(path, values.ListValues())
		case *array.String:
			wasKnown := slices.ContainsFunc(known, func(other []string) bool { return slices.Equal(other, path) })
			if n.areNumbers(strings.Join(path, "."), values, wasKnown) {
				paths = append(paths, path)
			}
		}
	}
	for i, values := range rows.Columns() {
		visit([]string{rows.ColumnName(i)}, values)
	}
	return paths
}

// areNumbers keeps the earlier answer while there are only nulls, and digits of one length. Those sort as numbers do, and are often codes.
func (n *Finder) areNumbers(path string, texts *array.String, earlier bool) bool {
	found := earlier
	for row, seen := 0, 0; row < texts.Len() && seen < sampledValues; row++ {
		if texts.IsNull(row) {
			continue
		}
		text := texts.Value(row)
		if !number().MatchString(text) {
			n.lengths[path] = notNumbers
			return false
		}
		length := n.lengths[path]
		found = found || strings.ContainsAny(text, ".-") || (length > 0 && length != len(text))
		if length != notNumbers {
			n.lengths[path] = len(text)
		}
		seen++
	}
	return found
}

// InFieldsOfNumbers is [InColumnOfNumbers] for the columns and fields at some paths.
func InFieldsOfNumbers(schema *arrow.Schema, paths [][]string) (warnings []string) {
	for _, path := range paths {
		if names, isText := textAt(arrow.StructOf(schema.Fields()...), path); isText {
			warnings = append(warnings, InColumnOfNumbers(arrow.Field{Name: strings.Join(names, "."), Type: arrow.BinaryTypes.String})...)
		}
	}
	return warnings
}

// InChange has a warning for a column, and each field within it, whose new type is text and whose former one was a number.
func InChange(former arrow.DataType, column arrow.Field) (warnings []string) {
	if arrowtext.IsNumber(former) {
		return InColumnOfNumbers(column)
	}
	if former.ID() != column.Type.ID() {
		return nil
	}
	before := arrowcast.Children(former)
	for at, child := range arrowcast.Children(column.Type) {
		path := column.Name
		if fields, isStruct := former.(*arrow.StructType); isStruct {
			var existed bool
			at, existed = fields.FieldIdx(child.Name)
			if !existed {
				continue
			}
			path += "." + child.Name
		}
		if at < len(before) {
			warnings = append(warnings, InChange(before[at].Type, arrow.Field{Name: path, Type: child.Type})...)
		}
	}
	return warnings
}

// InVersions is [InChange] for all columns of the last version of a schema.
func InVersions(versions []arrowcast.Version) (warnings []string) {
	newest := versions[len(versions)-1]
	for _, earlier := range versions[:len(versions)-1] {
		for i, id := range earlier.Fields {
			if at := slices.Index(newest.Fields, id); at >= 0 {
				warnings = append(warnings, InChange(earlier.Schema.Field(i).Type, newest.Schema.Field(at))...)
			}
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(warnings)))
}

// orderedNumber matches a column that is ordered against a number in quotes, as [filter.Expr.String] writes that.
var orderedNumber = sync.OnceValue(func() *regexp.Regexp {
	const column, quoted = `"((?:[^"]|"")+)"`, `'-?\d+(?:\.\d+)?'`
	return regexp.MustCompile(`(?:^|[ (])(?:` + column + ` (?:[<>]=?|BETWEEN) ` + quoted + `|` + quoted + ` [<>]=? ` + column + `)`)
})

// InFilter has a warning for each text column, field or value of a map that a filter orders against a number.
func InFilter(text string, schema *arrow.Schema) (warnings []string) {
	mayOrder := strings.ContainsAny(text, "<>") || strings.Contains(strings.ToLower(text), "between")
	if !mayOrder || !strings.Contains(text, "'") {
		return nil
	}
	parsed, err := filter.Parse(text)
	if err != nil { // which the read reports
		return nil
	}
	flat, paths := parsed.Flatten()
	for _, match := range orderedNumber().FindAllStringSubmatch(flat.String(), -1) {
		ordered := strings.ReplaceAll(match[1]+match[2], `""`, `"`)
		at := slices.IndexFunc(paths, func(path []string) bool { return filter.FlatName(path) == ordered })
		if at < 0 {
			continue
		}
		if names, isText := textAt(arrow.StructOf(schema.Fields()...), paths[at]); isText {
			warnings = append(warnings, comparedAsText(strings.Join(names, ".")))
		}
	}
	return slices.Compact(warnings)
}

func comparedAsText(column string) string {
	return fmt.Sprintf("column %q is compared as text, %s; in SQL, cast it to compare numbers", column, effect)
}

var anyNumber = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^-?\d+(?:\.\d+)?$`) })

// InSort has a warning if most values in a sample of a sorted column are numbers, and those have another order as text.
// The Python package's _engine/checks/warnings.py has the same rule.
func InSort(column string, sample []string) []string {
	numbers := slices.DeleteFunc(slices.Clone(sample), func(text string) bool { return !anyNumber().MatchString(text) })
	slices.Sort(numbers)
	byValue := func(a, b string) int {
		x, _ := strconv.ParseFloat(a, 64) // an infinity if it is too large
		y, _ := strconv.ParseFloat(b, 64)
		return cmp.Compare(x, y)
	}
	if 2*len(numbers) <= len(sample) || slices.IsSortedFunc(numbers, byValue) {
		return nil
	}
	return []string{comparedAsText(column)}
}

// textAt reports whether a path of fields and keys leads to text, and returns it as the type spells it.
func textAt(t arrow.DataType, path []string) (names []string, isText bool) {
	for _, name := range path {
		switch within := itemType(t).(type) {
		case *arrow.MapType:
			t = within.ItemType()
		case *arrow.StructType:
			at, found := within.FieldIdx(name)
			if !found {
				at = slices.IndexFunc(within.Fields(), func(f arrow.Field) bool { return strings.EqualFold(f.Name, name) })
			}
			if at < 0 {
				return nil, false
			}
			name = within.Field(at).Name
			t = within.Field(at).Type
		default:
			return nil, false
		}
		names = append(names, name)
	}
	return names, rowcodec.IsText(itemType(t))
}

// itemType returns that of the values within any lists.
func itemType(t arrow.DataType) arrow.DataType {
	if list, isList := t.(*arrow.ListType); isList {
		return itemType(list.Elem())
	}
	return t
}
