package capture

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/tidemark-io/tidemark/internal/format/postgres/pgvalue"
	"github.com/tidemark-io/tidemark/internal/job/capture/pgsource"
)

// A numeric without a precision, or with more digits than a decimal has, is stored as a decimal that holds the values seen so far.
// One that does not fit changes the type, in the end to text.

var typeSyntax = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`(?is)^(.+)=\s*decimal\(\s*(\d\d?)\s*,\s*(\d\d?)\s*\)$`)
})

// parseTypes returns the patterns of some PATTERN=decimal(P, S), and the type of each.
func parseTypes(texts []string) (compiled patterns, types []pgvalue.Type, err error) {
	const maxPrecision = 38
	var names []string
	for _, text := range trimmed(texts) {
		parts := typeSyntax().FindStringSubmatch(text)
		if parts == nil {
			return nil, nil, invalid("%.200q is not TABLE.COLUMN=decimal(PRECISION, SCALE)", text)
		}
		precision, _ := strconv.Atoi(parts[2]) // two digits
		scale, _ := strconv.Atoi(parts[3])
		if precision < 1 || precision > maxPrecision || scale > precision {
			return nil, nil, invalid("a decimal has 1 to %d digits and no larger scale, unlike in %.200q", maxPrecision, text)
		}
		names = append(names, parts[1])
		types = append(types, pgvalue.Type{Kind: pgvalue.Decimal, Precision: int32(precision), Scale: int32(scale)})
	}
	compiled, err = compilePatterns(names, 3)
	return compiled, types, err
}

// isOpenNumber reports whether the values decide the type of a column. A key stays text, since it could change only by a rebuild.
func (s *shape) isOpenNumber(c pgsource.Column) bool {
	return c.IsNumeric && c.Type == pgvalue.Type{} && !slices.Contains(s.Source.Key, c.Number) && s.Matched[c.Number] == ""
}

func (s *shape) hasOpenNumber(name string) bool {
	return slices.ContainsFunc(s.Source.Columns, func(c pgsource.Column) bool { return c.Name == name && s.isOpenNumber(c) })
}

// unscaledColumns returns [flightrpc.SQLColumns.Unscaled]. s may be nil.
func (s *shape) unscaledColumns() map[string]bool {
	if s == nil {
		return nil
	}
	unscaled := map[string]bool{}
	for _, c := range s.columns() {
		if c.Type.Kind == pgvalue.Decimal {
			unscaled[c.Name] = s.hasOpenNumber(c.Name)
		}
	}
	return unscaled
}

// numberType returns the type for an open number. One that the table has as text stays so, since its readers rely on that.
func (h history) numberType(source *pgsource.Table, c pgsource.Column) pgvalue.Type {
	if before := h.stored; before != nil {
		for _, old := range before.columns() {
			isSame := old.Number == c.Number
			if before.Source.OID != source.OID {
				isSame = old.Name == c.Name
			}
			if isSame && old.TypeOID == c.TypeOID && old.Type == (pgvalue.Type{}) && before.Matched[old.Number] == "" {
				return old.Type
			}
		}
	}
	return h.digits[c.Number].Decimal()
}

// takeMisfit gives an open number a type that holds the value, and stops the table for any other.
func (s *tableSet) takeMisfit(t *table, value *misfit) {
	if !t.Shape.hasOpenNumber(value.column) {
		command := alterCommand(s.def.Name, "text", t.Origin+"."+value.column)
		s.stop(t, fmt.Sprintf("%v; store the column as text with: %s", value, command))
		return
	}
	at := slices.IndexFunc(t.Shape.Source.Columns, func(c pgsource.Column) bool { return c.Name == value.column })
	number := t.Shape.Source.Columns[at].Number
	if t.Digits == nil {
		t.Digits = map[int16]pgvalue.Digits{}
	}
	t.Digits[number] = t.Digits[number].With(value.text)
	t.repairAll("the column " + value.column + " needs more digits")
	t.target = nil
	s.timers.checkSoon()
}

// textNumbersNote names the numbers that would sort as text, or is "".
func (s *shape) textNumbersNote() string {
	var names []string
	for _, c := range s.Source.Columns {
		stored, isCaptured := s.Stored[c.Number]
		hasNumbers := c.IsNumeric || c.TypeName == "numeric"
		if isCaptured && hasNumbers && stored.Kind == pgvalue.Text && s.Matched[c.Number] == "" {
			names = append(names, c.Name)
		}
	}
	if names == nil {
		return ""
	}
	return fmt.Sprintf("numbers that are stored and compared as text: %s; --type makes them decimals, if those hold all values and they are in no array", strings.Join(names, ", "))
}
