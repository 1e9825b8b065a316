// Package textnumbers words the warnings for numbers that a table keeps or compares as text.
package textnumbers

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/arrow/filter"
	"github.com/tidemark-io/tidemark/internal/arrow/rowcodec"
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

// InChange has a warning if a column's new type is text, and its former one was a number.
func InChange(former arrow.DataType, column arrow.Field) []string {
	if !arrowtext.IsNumber(former) || !rowcodec.IsText(column.Type) {
		return nil
	}
	return []string{fmt.Sprintf("the numbers in column %q are kept and compared as text, %s", column.Name, effect)}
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
	const column, number = `"((?:[^"]|"")+)"`, `'-?\d+(?:\.\d+)?'`
	return regexp.MustCompile(`(?:^|[ (])(?:` + column + ` (?:[<>]=?|BETWEEN) ` + number + `|` + number + ` [<>]=? ` + column + `)`)
})

// InFilter has a warning for each text column that a filter orders against a number.
func InFilter(text string, schema *arrow.Schema) (warnings []string) {
	mayOrder := strings.ContainsAny(text, "<>") || strings.Contains(strings.ToLower(text), "between")
	if !mayOrder || !strings.Contains(text, "'") {
		return nil
	}
	parsed, err := filter.Parse(text)
	if err != nil { // which the read reports
		return nil
	}
	for _, match := range orderedNumber().FindAllStringSubmatch(parsed.String(), -1) {
		name := strings.ReplaceAll(match[1]+match[2], `""`, `"`)
		for _, f := range schema.Fields() {
			if strings.EqualFold(f.Name, name) && rowcodec.IsText(f.Type) {
				warnings = append(warnings, fmt.Sprintf("column %q is compared as text, %s; in SQL, cast it to compare numbers", f.Name, effect))
			}
		}
	}
	return slices.Compact(warnings)
}
