package convert

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/tidwall/gjson"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/format/jsonscan"
	"github.com/tidemark-io/tidemark/internal/format/schema/decode"
)

// inspect takes the row of an event in JSON without a schema. It notes what a schema would tell, and returns the row with nulls for
// its placeholders.
func (r *eventReader) inspect(index int32, row []byte) []byte {
	e := &r.changes.Events[index]
	count, same := 0, true
	members(row, func(name, value []byte) bool {
		if string(name) == deletedField {
			return true
		}
		same = same && count < len(r.recentColumns) && string(name) == r.recentColumns[count].Name
		count++
		if isUnavailableJSON(value) {
			e.Lacks = append(e.Lacks, memberName(name))
		} else if t := typeOfEmpty(value); t != nil && !slices.ContainsFunc(r.empty, func(f arrow.Field) bool { return f.Name == string(name) }) {
			r.empty = append(r.empty, arrow.Field{Name: memberName(name), Type: t, Nullable: true})
		}
		return true
	})
	if !same || count != len(r.recentColumns) {
		r.recentColumns = nil
		members(row, func(name, _ []byte) bool {
			if string(name) != deletedField {
				r.recentColumns = append(r.recentColumns, SourceColumn{Name: memberName(name)})
			}
			return true
		})
	}
	e.Columns = r.recentColumns
	e.schemaless = true
	e.after = eventPart{text: withNulls(row, e.Lacks)}
	return e.after.text
}

// withNulls returns an object in which some members are null.
func withNulls(object []byte, names []string) []byte {
	if len(names) == 0 {
		return object
	}
	changed := []byte{'{'}
	complete := members(object, func(name, value []byte) bool {
		if slices.Contains(names, memberName(name)) {
			value = []byte("null")
		}
		changed = fmt.Appendf(changed, `"%s":%s,`, name, value)
		return true
	})
	if !complete {
		return object // the decoder says what is wrong with it
	}
	changed[len(changed)-1] = '}'
	return changed
}

// typeOfEmpty returns a type that holds an array or object with nothing but nulls in it, from which none can be inferred. It returns
// nil for other values. An object becomes text, because few readers take a struct without fields.
func typeOfEmpty(value []byte) arrow.DataType {
	if value[0] != '[' && value[0] != '{' {
		return nil
	}
	isFlat := value[0] == '['
	for at := 1; at < len(value); at++ {
		switch value[at] {
		case '[', '{':
			isFlat = false
		case ']', '}', ',', ' ', '\n', '\r', '\t', 'n', 'u', 'l':
		case '"':
			name, rest := jsonscan.Cut(value[at:])
			rest, isName := cutByte(rest, ':')
			if name == nil || !isName {
				return nil
			}
			at = len(value) - len(rest) - 1
		default:
			return nil
		}
	}
	if isFlat {
		return arrow.ListOf(arrow.Null)
	}
	return arrow.BinaryTypes.String
}

// expected returns the columns in which rows without a schema are read: those of the table, and those that only empty values need.
func (r *eventReader) expected(columns []arrow.Field) []arrow.Field {
	for _, f := range r.empty {
		at := slices.IndexFunc(columns, func(have arrow.Field) bool { return have.Name == f.Name })
		switch {
		case at >= 0 && columns[at].Type.ID() == arrow.NULL:
			columns[at].Type = f.Type
		case at < 0 && (f.Type.ID() == arrow.LIST || !r.hasFilledObject(f.Name)):
			columns = append(columns, f)
		}
	}
	return columns
}

// hasFilledObject reports whether some row has a value in a column from which its type can be inferred.
func (r *eventReader) hasFilledObject(name string) bool {
	return slices.ContainsFunc(r.changes.Events, func(e Event) bool {
		value := memberOf(e.after.text, name)
		return e.schemaless && !isNull(value) && typeOfEmpty(value) == nil
	})
}

// schemalessWidening returns the type that a column needs for the events without a schema that have failed, or nil.
func (c *Converter) schemalessWidening(ctx context.Context, f arrow.Field, changes *Changes) (arrow.DataType, error) {
	var records []Record
	var values []gjson.Result
	for _, failure := range changes.Failures {
		e := &changes.Events[failure.Index]
		if value := memberOf(e.after.text, f.Name); e.schemaless && !isNull(value) {
			records = append(records, Record{Value: fmt.Appendf(nil, `{"op":"c","after":{%s:%s}}`, arrowtext.AppendJSONString(nil, f.Name), value)})
			values = append(values, gjson.ParseBytes(value))
		}
	}
	if len(records) == 0 {
		return nil, nil
	}
	// The reason of a failure does not name all columns that are to blame, so each is tried alone.
	alone, err := c.decode(ctx, records, arrow.NewSchema([]arrow.Field{f}, nil), decode.Restraint{})
	if err != nil {
		return nil, err
	}
	var misfits []gjson.Result
	for _, failure := range alone.Failures {
		if value := values[failure.Index]; gjson.Valid(value.Raw) && showsOtherType(f.Type, value) {
			misfits = append(misfits, value)
		}
	}
	if len(misfits) == 0 {
		return nil, nil
	}
	return holdingJSON(f.Type, misfits), nil
}

// showsOtherType reports whether a value that a type refuses means that the source's column has another one. Where Debezium encodes
// values, as those of decimals, it may as well be out of range or misread, and as text the later ones would be unreadable.
func showsOtherType(t arrow.DataType, misfit gjson.Result) bool {
	switch id := t.ID(); {
	case isTemporal(t):
		return misfit.Type == gjson.String
	case id == arrow.LIST && misfit.IsArray():
		return slices.ContainsFunc(misfit.Array(), func(item gjson.Result) bool { return showsOtherType(arrowcast.Children(t)[0].Type, item) })
	case id == arrow.LIST, id == arrow.STRUCT:
		return id == arrow.LIST || !misfit.IsObject()
	}
	return arrow.IsSignedInteger(t.ID()) || arrow.IsFloating(t.ID()) || t.ID() == arrow.BOOL
}

// holdingJSON returns the next wider type for values of which some do not fit one.
func holdingJSON(have arrow.DataType, values []gjson.Result) arrow.DataType {
	all := func(is func(gjson.Result) bool) bool {
		return !slices.ContainsFunc(values, func(v gjson.Result) bool { return v.Type != gjson.Null && !is(v) })
	}
	isInteger := func(v gjson.Result) bool {
		_, err := strconv.ParseInt(v.Raw, 10, 64)
		return err == nil
	}
	isFloat := func(v gjson.Result) bool { return v.Type == gjson.Number || isNonFinite(v.Str) }
	switch id := have.ID(); {
	case arrow.IsSignedInteger(id) && id != arrow.INT64 && all(isInteger):
		return arrow.PrimitiveTypes.Int64
	case (arrow.IsSignedInteger(id) || id == arrow.FLOAT32) && all(isFloat):
		return arrow.PrimitiveTypes.Float64
	case id == arrow.LIST && all(gjson.Result.IsArray):
		var items []gjson.Result
		for _, v := range values {
			items = append(items, v.Array()...)
		}
		item := arrowcast.Children(have)
		item[0].Type = holdingJSON(item[0].Type, items)
		return arrowcast.WithChildren(have, item)
	}
	return arrow.BinaryTypes.String
}
