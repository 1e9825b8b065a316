package convert

import (
	"bytes"
	"math/big"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/tidwall/gjson"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
)

// What Debezium sends for a large value that an update did not change, which PostgreSQL leaves out of its log. An array of texts or
// bytes has it as its only item. Any other array has one number for each of its bytes.
//
// Placeholders are found in the form in which they were written. After a conversion to the column's type they could be anything.
const (
	unavailable       = "__debezium_unavailable_value"
	unavailableBase64 = "X19kZWJleml1bV91bmF2YWlsYWJsZV92YWx1ZQ=="                 // bytes, in JSON
	unavailableHex    = "5f5f646562657a69756d5f756e617661696c61626c655f76616c7565" // with binary.handling.mode=hex
	unavailableUUID   = "b68a35a7-17ad-35b3-af2a-ae46edb4545a"                     // in an array of UUIDs
	unavailableHstore = `{"` + unavailable + `":"` + unavailable + `"}`

	// maxUnavailableBytes is above the JSON of any placeholder.
	maxUnavailableBytes = 4096
)

func isUnavailableText(text string) bool {
	return text == unavailable || text == unavailableBase64 || text == unavailableHex || text == unavailableHstore
}

// isUnavailableJSON takes the value of a column.
func isUnavailableJSON(value []byte) bool {
	if len(value) < len(unavailable) || len(value) > maxUnavailableBytes {
		return false
	}
	switch value[0] {
	case '"':
		if !strings.ContainsRune(`_X5{`, rune(value[1])) {
			return false
		}
		text, _ := unquote(string(value))
		return isUnavailableText(text)
	case '{':
		return memberOf(value, unavailable) != nil
	case '[':
		commas := bytes.Count(value, []byte(","))
		if commas != 0 && commas < len(unavailable)-1 {
			return false
		}
		var items []string
		for _, item := range gjson.ParseBytes(value).Array() {
			items = append(items, item.Raw)
		}
		return isUnavailableArray(items)
	}
	return false
}

// isUnavailableAt takes a column that was decoded by a schema.
func isUnavailableAt(column arrow.Array, row int) bool {
	if column.IsNull(row) {
		return false
	}
	switch values := column.(type) {
	case *array.String:
		return isUnavailableText(strings.Trim(values.Value(row), `"`)) // a decimal's JSON has its quotes
	case *array.Binary:
		return values.ValueString(row) == unavailable
	case *array.Map:
		start, end := values.ValueOffsets(row)
		return end-start == 1 && isUnavailableAt(values.Keys(), int(start))
	case *array.List:
		start, end := values.ValueOffsets(row)
		if end-start != 1 && end-start != int64(len(unavailable)) {
			return false
		}
		var items []string
		for at := start; at < end; at++ {
			items = append(items, itemText(values.ListValues(), int(at)))
		}
		return isUnavailableArray(items)
	}
	return false
}

// hasPlaceholder reports whether any row of a column has one.
func hasPlaceholder(values arrow.Array) bool {
	if id := values.DataType().ID(); id != arrow.STRING && id != arrow.BINARY && id != arrow.LIST && id != arrow.MAP {
		return false
	}
	for row := range values.Len() {
		if isUnavailableAt(values, row) {
			return true
		}
	}
	return false
}

// itemText returns about what JSON without a schema has for an item.
func itemText(items arrow.Array, at int) string {
	if row, isStruct := items.(*array.Struct); isStruct {
		part := eventPart{values: row, at: at}
		return `{"scale":` + part.field("scale") + `,"value":` + string(arrowtext.AppendJSONString(nil, part.field("value"))) + `}`
	}
	return items.ValueStr(at) // base64 for bytes
}

// isUnavailableArray takes the JSON of items, in which strings may lack their quotes.
func isUnavailableArray(items []string) bool {
	for i, item := range items {
		items[i], _ = unquote(item)
	}
	if len(items) == 1 {
		return items[0] == unavailableUUID || isUnavailableText(items[0])
	}
	unscaled := func(text string) (number, error) { return numberOfBase64(text, 0) }
	return len(items) == len(unavailable) && (spells(items, numberOfText) || spells(items, unscaled) || spells(items, numberOfObject))
}

// spells reports whether items are the placeholder's bytes, all times one power of ten: a decimal's scale may not be known.
func spells(items []string, read func(string) (number, error)) bool {
	var factor *big.Int
	for i, item := range items {
		n, err := read(item)
		if err != nil {
			return false
		}
		whole, exact := n.withScale(0)
		quotient, remainder := new(big.Int).QuoRem(whole.unscaled, big.NewInt(int64(unavailable[i])), new(big.Int))
		if !exact || remainder.Sign() != 0 || (factor != nil && factor.Cmp(quotient) != 0) {
			return false
		}
		factor = quotient
	}
	return strings.TrimRight(factor.String(), "0") == "1"
}

// withoutPlaceholders returns rows of a schema with nulls for their placeholders, which it notes in their events.
func withoutPlaceholders(part Part, events []Event) (Part, error) {
	columns := slices.Clone(part.Rows.Columns())
	for i, values := range columns {
		if !hasPlaceholder(values) {
			continue
		}
		positions := sequence(len(part.Index))
		for row, index := range part.Index {
			if isUnavailableAt(values, row) {
				positions[row] = noValue
				events[index].Lacks = append(events[index].Lacks, part.Rows.ColumnName(i))
			}
		}
		var err error
		columns[i], err = takeValues(values, positions)
		if err != nil {
			return part, err
		}
	}
	part.Rows = array.NewRecordBatch(part.Rows.Schema(), columns, part.Rows.NumRows())
	return part, nil
}

// asColumn returns rows of the one column "v".
func asColumn(values arrow.Array) arrow.RecordBatch {
	return array.NewRecordBatch(columnSchema(values.DataType()), []arrow.Array{values}, int64(values.Len()))
}

func columnSchema(t arrow.DataType) *arrow.Schema {
	return arrow.NewSchema([]arrow.Field{{Name: "v", Type: t, Nullable: true}}, nil)
}

// withFillers gives a column that takes no null an empty value where its events had placeholders. The write omits those values.
func withFillers(values arrow.Array, name string, index []int32, events []Event) (arrow.Array, error) {
	positions := sequence(len(index))
	fillers := array.NewBuilder(memory.DefaultAllocator, values.DataType())
	for row, at := range index {
		if slices.Contains(events[at].Lacks, name) {
			positions[row] = int32(len(index) + fillers.Len())
			fillers.AppendEmptyValue()
		}
	}
	if fillers.Len() == 0 {
		return values, nil
	}
	all, err := array.Concatenate([]arrow.Array{values, fillers.NewArray()}, memory.DefaultAllocator)
	if err != nil {
		return nil, err
	}
	return takeValues(all, positions)
}
