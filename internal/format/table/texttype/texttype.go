// Package texttype says how a type of PostgreSQL compares if a table has its values as text. It corrects the filters that would therefore
// select other rows than in the source, or warns of them. The Python package applies the same facts to SQL.
package texttype

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/filter"
)

// Enum is the name of every enum.
const Enum = "enum"

// Type describes the values of a text column, or the elements of a list of text. Unless a field says so, nothing compares as in the source.
type Type struct {
	Name string `json:"name"`
	// KeepsOrder says that stored texts sort as their values do, and KeepsEquality that equal values are stored as equal texts.
	KeepsOrder    bool `json:"keeps_order,omitempty"`
	KeepsEquality bool `json:"keeps_equality,omitempty"`
	// Spelling, unless empty, is a regular expression that matches the whole of constants which are spelt as stored values are.
	Spelling string `json:"spelling,omitempty"`
	// IgnoresCase says that the source's patterns do, and IsPadded that its functions do not see the spaces at the end.
	IgnoresCase bool `json:"ignores_case,omitempty"`
	IsPadded    bool `json:"padded,omitempty"`
	// Locale is the locale of a collation which gives the values another order, even if KeepsOrder is set. IsAlphabetical says that it sorts
	// digits and the letters from a to z one by one and in that order, so that many texts sort as their bytes do.
	Locale         string `json:"locale,omitempty"`
	IsAlphabetical bool   `json:"alphabetical,omitempty"`
	// IsEmulated says that SQL compares the values as PostgreSQL does, and so does a filter from [Columns.Corrected].
	IsEmulated bool `json:"emulated,omitempty"`
	// Labels are those of an enum, in their order. They are nil if they are not known.
	Labels []string `json:"labels,omitempty"`
	// MayGrow says that a source can add labels at any position.
	MayGrow bool `json:"may_grow,omitempty"`
	// Advice says how to compare the values in SQL.
	Advice string `json:"advice"`
}

// Collation describes one of PostgreSQL. The zero value compares bytes.
type Collation struct {
	Locale string `json:"locale"`
	// IsNondeterministic says that different texts can be equal.
	IsNondeterministic bool `json:"nondeterministic,omitempty"`
}

// alphabetical leaves out locales with options, and languages such as Czech and Danish, in which ch or aa is a letter.
var alphabetical = regexp.MustCompile(`^(und|en|de|es|fr|it|nl|pt)([-_][A-Z]{2})?(\.[-\w]+)?$`)

var known = map[string]Type{
	"text":     {KeepsOrder: true, KeepsEquality: true, Spelling: `(?s).*`},
	Enum:       {KeepsEquality: true, Spelling: `(?s).*`, Advice: "list the labels with IN, or cast it to text"},
	"uuid":     {KeepsOrder: true, KeepsEquality: true, Spelling: `[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}`, Advice: "cast it to uuid"},
	"citext":   {IgnoresCase: true, Advice: "compare lower() of it, or cast it to text"},
	"bpchar":   {IsPadded: true, Advice: "compare rtrim() of it"},
	"interval": {Advice: "cast it to interval"},
	"numeric":  {Advice: "cast it to a decimal type"},
	"jsonb":    {Spelling: `"[A-Za-z0-9_ -]*"|true|false`, Advice: "read its fields with ->>"},
	"inet":     {KeepsEquality: true, Spelling: `((0|[1-9][0-9]*)\.){3}(0|[1-9][0-9]*)`},
	"macaddr":  {KeepsOrder: true, KeepsEquality: true, Spelling: `[0-9a-f]{2}(:[0-9a-f]{2}){5}`},
	"bit":      {KeepsOrder: true, KeepsEquality: true, Spelling: `[01]*`},
	"varbit":   {KeepsOrder: true, KeepsEquality: true, Spelling: `[01]*`},
	"ltree":    {KeepsEquality: true, Spelling: `\S*`},
	"cidr":     {KeepsEquality: true},
	"money":    {KeepsEquality: true},
}

// Of takes a name of pg_type, [Enum], or char(N). It reports false for text that is compared by its bytes, and for the types that
// PostgreSQL does not compare.
func Of(name string, collation Collation) (_ Type, differs bool) {
	if name == "varchar" || strings.HasPrefix(name, "varchar(") || name == "name" {
		name = "text"
	}
	if slices.Contains([]string{"", "char", "json", "xml"}, name) || (name == "text" && collation == Collation{}) {
		return Type{}, false
	}
	t := known[name]
	if length, isPadded := strings.CutPrefix(name, "char("); isPadded {
		t = known["bpchar"]
		t.KeepsOrder = true
		t.KeepsEquality = true
		t.Spelling = "(?s).{" + strings.TrimSuffix(length, ")") + "}"
	}
	t.Name = name
	t.IsEmulated = slices.Contains([]string{"citext", "interval", "uuid"}, name) || strings.HasPrefix(name, "char(")
	switch {
	case collation.IsNondeterministic:
		t = Type{Name: name + " with a nondeterministic collation", IgnoresCase: true, IsPadded: t.IsPadded, Advice: "compare lower() of it, or add COLLATE"}
	case t.KeepsOrder, name == "citext":
		t.Locale = collation.Locale
		t.IsAlphabetical = alphabetical.MatchString(t.Locale)
	}
	if t.Advice == "" {
		t.Advice = "cast it to a type that compares as you need, or to text"
	}
	return t, true
}

// WithLabels returns an enum whose order is known, unless there are no labels. Any other type stays as it is.
func (t Type) WithLabels(labels []string) Type {
	if t.Name == Enum && len(labels) > 0 {
		t.Labels = labels
		t.IsEmulated = true
	}
	return t
}

// WithTooManyLabels returns an enum whose order will never be known. It is emulated, so SQL and filters refuse to order it.
func (t Type) WithTooManyLabels() Type {
	t.IsEmulated = true
	t.Advice = "list the labels with IN or cast it to text, since it has too many labels for a capture to keep their order"
	return t
}

// spellings has the compiled expressions, of which there is one for each known type and length.
var spellings sync.Map

func (t Type) isSpeltAsStored(constant string) bool {
	compiled, isKnown := spellings.Load(t.Spelling)
	if !isKnown {
		expression, err := regexp.Compile("^(?:" + t.Spelling + ")$")
		if err != nil || t.Spelling == "" { // a length may be too large
			return false
		}
		compiled, _ = spellings.LoadOrStore(t.Spelling, expression)
	}
	return compiled.(*regexp.Regexp).MatchString(constant)
}

// Columns has the types of some of a table's columns, by name.
type Columns map[string]Type

// DeclaredIn returns the types that SQL has given the columns of a table. It is nil if all compare as text.
func DeclaredIn(schema *arrow.Schema) (all Columns) {
	for i := range schema.NumFields() {
		f := schema.Field(i)
		name, locale := arrowcast.DeclaredType(f)
		t, differs := Of(name, Collation{Locale: locale})
		if !differs {
			continue
		}
		if slices.Contains([]string{"inet", "cidr", "macaddr", "money"}, name) { // only a capture's source gives each value one spelling
			t = Type{Name: name, Advice: t.Advice}
		}
		if all == nil {
			all = Columns{}
		}
		all[f.Name] = t.WithLabels(arrowcast.DeclaredLabels(f))
	}
	return all
}

func (all Columns) find(name string) (Type, bool) {
	if t, found := all[name]; found {
		return t, true
	}
	for other, t := range all {
		if strings.EqualFold(other, name) {
			return t, true
		}
	}
	return Type{}, false
}

// InFilter returns the warnings for a filter, which may be empty.
func (all Columns) InFilter(text string) []string {
	if len(all) == 0 || text == "" {
		return nil
	}
	parsed, err := filter.Parse(text)
	if err != nil { // which the read reports
		return nil
	}
	return all.Warnings(parsed.Comparisons()...)
}

// Warnings has one for each column that some comparisons may treat otherwise than the source would.
func (all Columns) Warnings(comparisons ...filter.Comparison) (warnings []string) {
	for _, c := range comparisons {
		t, found := all.find(c.Column)
		var text string
		switch {
		case found && !all.isSame(t, c):
			text = fmt.Sprintf("column %q has the type %s in PostgreSQL, but is compared as text here, so the result may differ; in SQL, %s", c.Column, t.Name, t.Advice)
		case c.IsOrdering && t.Locale != "":
			text = fmt.Sprintf(`column %q has the collation %s in PostgreSQL, but is ordered by its bytes here, so the result may differ; `+
				`in SQL, add a language as in COLLATE en, or COLLATE "C" to accept that`, c.Column, t.Locale)
		default:
			continue
		}
		if !slices.Contains(warnings, text) {
			warnings = append(warnings, text)
		}
	}
	return warnings
}

func (all Columns) isSame(t Type, c filter.Comparison) bool {
	switch {
	case c.IsLike:
		return !t.IgnoresCase
	case !t.KeepsEquality, c.IsOrdering && !t.KeepsOrder:
		return false
	case c.OtherColumn != "":
		other, _ := all.find(c.OtherColumn)
		return other.Name == t.Name || !t.IsPadded
	}
	return t.isSpeltAsStored(c.Constant)
}
