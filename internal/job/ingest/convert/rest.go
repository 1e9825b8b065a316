package convert

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/internal/format/schema/decode"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	// maxRestPaths is how many paths are counted. They are saved with an ingestion's progress.
	maxRestPaths, maxRestPathBytes = 32, 120
	maxBatchPaths                  = 4096
)

// Rest counts what rows have in the column [decode.RestColumn].
type Rest struct {
	Records int64
	// Paths has the number of values at each path.
	Paths map[string]int64
	// misfits has the number of values that a field of the table did not take.
	misfits map[MisfitField]int64
}

// RestOf counts what records leave in the rest of a table that does not change for them. It returns the errors of [Converter.Decode].
func (c *Converter) RestOf(ctx context.Context, records []Record, table *arrow.Schema) (Rest, error) {
	if c.flexible == nil || len(records) == 0 {
		return Rest{}, nil
	}
	changes, err := c.decodeChosen(ctx, records, table, decode.Restraint{Frozen: true})
	if err != nil || len(changes.Rows) == 0 || !c.isFlexible(changes.Rows[0]) {
		return Rest{}, err
	}
	return countRest(changes.Rows[0]), nil
}

// countRest takes rows of a table.
func countRest(rows Part) (rest Rest) {
	texts, ok := column(rows.Rows, decode.RestColumn).(array.StringLike)
	if !ok || texts.NullN() == texts.Len() {
		return rest
	}
	rest.Paths = map[string]int64{}
	rest.misfits = map[MisfitField]int64{}
	values := array.RecordToStructArray(rows.Rows)
	columns := arrow.StructOf(rows.Rows.Schema().Fields()...)
	counted := int32(-1)
	var text []byte
	for row, index := range rows.Index {
		if texts.IsNull(row) {
			continue
		}
		if index != counted {
			counted = index
			rest.Records++
		}
		text = append(text[:0], texts.Value(row)...)
		rest.addPaths("", text, columns)
		rest.addMisfits("", arrow.Field{Type: columns}, false, text, values, row)
	}
	return rest
}

// addPaths counts the members of an object, and descends into those that have a struct.
func (r *Rest) addPaths(prefix string, object []byte, fields *arrow.StructType) {
	members(object, func(name, value []byte) bool {
		key := string(name)
		f, known := fields.FieldByName(key)
		if within, isStruct := f.Type.(*arrow.StructType); isStruct && isObject(value) {
			r.addPaths(prefix+key+".", value, within)
			return true
		}
		if !known {
			key = decode.KeyPattern(key)
		}
		path := prefix + key
		if len(path) > maxRestPathBytes {
			path = strings.ToValidUTF8(path[:maxRestPathBytes], "") + "..."
		}
		if len(r.Paths) < maxBatchPaths || r.Paths[path] > 0 {
			r.Paths[path]++
		}
		return true
	})
}

// AddTo returns counts with those of r added, the highest first. It keeps a few dozen paths, so a count can be too low.
func (r Rest) AddTo(counts []protocol.RestPath) []protocol.RestPath {
	if len(r.Paths) == 0 {
		return counts
	}
	sums := maps.Clone(r.Paths)
	for _, p := range counts {
		sums[p.Path] += p.Values
	}
	var all []protocol.RestPath
	for path, values := range sums {
		all = append(all, protocol.RestPath{Path: path, Values: values})
	}
	slices.SortFunc(all, func(a, b protocol.RestPath) int {
		return cmp.Or(cmp.Compare(b.Values, a.Values), cmp.Compare(a.Path, b.Path))
	})
	// In the lower half, recent paths replace the others, or one that comes slowly could never rise.
	if len(all) > maxRestPaths {
		slices.SortStableFunc(all[maxRestPaths/2:], func(a, b protocol.RestPath) int { return cmp.Compare(min(r.Paths[b.Path], 1), min(r.Paths[a.Path], 1)) })
	}
	return slices.Clone(all[:min(len(all), maxRestPaths)])
}
