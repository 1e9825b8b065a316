package arrowcast

import (
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
)

// These keys of a column's metadata have the fields of a [Declared]. The labels are a JSON array.
const (
	sqlTypeKey   = "tidemark.sql_type"
	collationKey = "tidemark.collation"
	labelsKey    = "tidemark.labels"
)

// Declared is what SQL has said of a column that is stored as text, or as a list of text.
type Declared struct {
	// Type is varchar(N), json, or a name that package texttype takes, such as char(N).
	Type string
	// Locale is the locale of a collation, or empty for the order of bytes.
	Locale string
	// Labels, unless nil, are the only values of an enum.
	Labels []string
}

// WithDeclared returns a column whose writers must keep to a declaration.
func WithDeclared(f arrow.Field, d Declared) arrow.Field {
	f = WithMetadata(f, sqlTypeKey, d.Type)
	if d.Locale != "" {
		f = WithMetadata(f, collationKey, d.Locale)
	}
	if d.Labels != nil {
		encoded, _ := json.Marshal(d.Labels) // which cannot fail
		f = WithMetadata(f, labelsKey, string(encoded))
	}
	return f
}

// DeclaredType returns two fields of what [WithDeclared] has said of a column. They are empty if it has said nothing.
func DeclaredType(f arrow.Field) (name, locale string) {
	name, _ = f.Metadata.GetValue(sqlTypeKey)
	locale, _ = f.Metadata.GetValue(collationKey)
	return name, locale
}

// DeclaredLabels returns the labels of an enum in their order, or nil.
func DeclaredLabels(f arrow.Field) (labels []string) {
	if encoded, isEnum := f.Metadata.GetValue(labelsKey); isEnum {
		labels = []string{}
		_ = json.Unmarshal([]byte(encoded), &labels) // without labels, it takes no value
	}
	return labels
}

// MaxLength is the largest N of varchar(N) and char(N), as in PostgreSQL.
const MaxLength = 10 << 20

// textRule restricts the values of a column.
type textRule struct {
	typeName string
	length   int // in characters, or 0 for any
	isPadded bool
	labels   []string // sorted
}

// textRules returns nil, or a rule for each column, which is nil unless that has one.
func textRules(schema *arrow.Schema) (rules []*textRule) {
	for i := range schema.NumFields() {
		rule := ruleOf(schema.Field(i))
		if rule == nil {
			continue
		}
		if rules == nil {
			rules = make([]*textRule, schema.NumFields())
		}
		rules[i] = rule
	}
	return rules
}

func ruleOf(f arrow.Field) *textRule {
	name, _ := DeclaredType(f)
	if labels := DeclaredLabels(f); labels != nil {
		slices.Sort(labels)
		return &textRule{typeName: name, labels: labels}
	}
	if name == "json" {
		return &textRule{typeName: name}
	}
	base, size, _ := strings.Cut(name, "(")
	if base != "varchar" && base != "char" {
		return nil
	}
	length, err := strconv.Atoi(strings.TrimSuffix(size, ")"))
	if err != nil || length < 1 || length > MaxLength {
		return nil
	}
	return &textRule{typeName: name, length: length, isPadded: base == "char"}
}

// fit returns a value as it is stored. Only the spaces at the end of a char(N) change.
func (r *textRule) fit(text string) (string, error) {
	if r.typeName == "json" {
		if !json.Valid([]byte(text)) {
			return text, refused(ErrBadText, "the text %s is not JSON", arrowtext.Quote(text))
		}
		return text, nil
	}
	if r.length == 0 {
		if _, found := slices.BinarySearch(r.labels, text); !found {
			return text, refused(ErrBadText, "the text %s is not a label of its enum", arrowtext.Quote(text))
		}
		return text, nil
	}
	if !r.isPadded && len(text) <= r.length {
		return text, nil
	}
	if utf8.RuneCountInString(text) == r.length {
		return text, nil
	}
	kept := text
	if r.isPadded {
		kept = strings.TrimRight(text, " ")
	}
	missing := r.length - utf8.RuneCountInString(kept)
	if missing < 0 {
		return text, refused(ErrLength, "the text %s is too long for %s", arrowtext.Quote(text), r.typeName)
	}
	if r.isPadded {
		kept += strings.Repeat(" ", missing)
	}
	return kept, nil
}

// CheckDeclared returns the error that a [Converter] would give for a text that the [Declared] of its column refuses.
func CheckDeclared(rows arrow.RecordBatch) error {
	if textRules(rows.Schema()) == nil {
		return nil
	}
	fields := rows.Schema().Fields()
	for i := range fields {
		fields[i].Nullable = true // as in the row of a delete
	}
	c, err := ByName(rows.Schema(), arrow.NewSchema(fields, nil))
	if err != nil {
		return err
	}
	return c.Each(rows, func(arrow.RecordBatch) error { return nil })
}

// applyRule returns the values of a column as they are stored.
func (g *gatherer) applyRule(r *textRule, column arrow.Array, mode ruleMode) arrow.Array {
	if list, isList := column.(array.ListLike); isList && list.Len() > 0 {
		start, _ := list.ValueOffsets(0)
		_, end := list.ValueOffsets(list.Len() - 1)
		g.applyRule(r, array.NewSlice(list.ListValues(), start, end), checkOnly)
	}
	texts, isText := column.(array.StringLike)
	if !isText {
		return column
	}
	isChanged := false
	for row := range texts.Len() {
		if texts.IsNull(row) {
			continue
		}
		given := texts.Value(row)
		fitted, err := r.fit(given)
		if err == nil && fitted != given && mode == checkOnly {
			err = refused(ErrLength, "the text %s needs exactly the length of %s; pad it with spaces", arrowtext.Quote(given), r.typeName)
		}
		if err != nil && mode != padOnly {
			panic(abort{err})
		}
		g.charge(max(len(fitted)-len(given), 0))
		isChanged = isChanged || fitted != given
	}
	if !isChanged {
		return column
	}
	padded := array.NewBuilder(memory.DefaultAllocator, column.DataType()).(array.StringLikeBuilder)
	for row := range texts.Len() {
		if texts.IsNull(row) {
			padded.AppendNull()
			continue
		}
		fitted, _ := r.fit(texts.Value(row)) // the first loop has seen the error
		padded.Append(fitted)
	}
	return padded.NewArray()
}

// ruleMode says what a [Converter] does with a value that its column's [Declared] would change or refuse.
type ruleMode uint8

const (
	padAndCheck ruleMode = iota
	checkOnly            // for rows that are stored as they were sent
	padOnly              // for keys, which then match no row
)

// ForLookup returns a converter that also takes the texts which the columns would refuse.
func (c *Converter) ForLookup() *Converter {
	lenient := *c
	lenient.mode = padOnly
	return &lenient
}
