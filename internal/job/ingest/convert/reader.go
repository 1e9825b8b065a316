package convert

import (
	"context"
	"fmt"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/schema"
	"github.com/tidemark-io/tidemark/internal/format/schema/decode"
)

// reader decodes the keys or the values of records.
type reader struct {
	options decode.Options
	decoder *decode.Decoder
	// described has a decoder for each Connect schema in use.
	described map[groupKey]*decode.Decoder
	// reshape, unless it is nil, is applied to each part of a group with the given member.
	reshape func(part Part, member string) ([]Part, []Failure)
}

const maxDescribed = 8

func newReader(schemas schema.Source, options decode.Options) *reader {
	return &reader{options: options, decoder: decode.New(schemas, options), described: map[groupKey]*decode.Decoder{}}
}

// takesText reports whether data that looks like JSON is JSON.
func (r *reader) takesText() bool {
	return r.options.Subject == "" && (r.options.Format == decode.Auto || r.options.Format == decode.JSON)
}

// group is records that are decoded alike. Producers with different schemas alternate within a partition, and a batch for each
// run of them would be slow.
type group struct {
	groupKey
	records []decode.Record
	index   []int32
}

type groupKey struct {
	id      [5]byte // the schema id in front of the data
	connect string  // the schema in Connect's wrapper
	member  string  // of the envelope, if the data was taken out of one
}

// groups are in the order of their first records.
type groups struct {
	all    []*group
	byKey  map[groupKey]*group
	recent *group
	// expected is the capacity of the first group, which usually gets all records.
	expected int
}

func (g *groups) add(index int32, record decode.Record, connect []byte, member string) {
	key := groupKey{member: member}
	if len(record.Data) >= len(key.id) && record.Data[0] == 0 {
		key.id = [5]byte(record.Data)
	}
	to := g.recent
	if to == nil || to.id != key.id || to.member != member || to.connect != string(connect) {
		key.connect = string(connect)
		to = g.find(key)
	}
	to.records, to.index = append(to.records, record), append(to.index, index)
	g.recent = to
}

func (g *groups) find(key groupKey) *group {
	if g.byKey == nil {
		g.byKey = map[groupKey]*group{}
	}
	if g.byKey[key] == nil {
		g.byKey[key] = &group{groupKey: key, records: make([]decode.Record, 0, g.expected), index: make([]int32, 0, g.expected)}
		g.expected = 0
		g.all = append(g.all, g.byKey[key])
	}
	return g.byKey[key]
}

// decoded is the result for one group.
type decoded struct {
	parts    []Part // with the types in which they were written
	nulls    []int32
	cut      []int32
	failures []Failure
}

func (r *reader) decoderOf(key groupKey) (*decode.Decoder, error) {
	if key.connect == "" {
		return r.decoder, nil
	}
	if d := r.described[key]; d != nil {
		return d, nil
	}
	wrappedName := "value"
	if r.options.Key {
		wrappedName = "key"
	}
	columns, err := connectColumns([]byte(key.connect), key.member, wrappedName)
	if err != nil {
		return nil, fmt.Errorf("bad Connect schema: %w", err)
	}
	if len(r.described) >= maxDescribed {
		clear(r.described)
	}
	d := decode.New(nil, decode.Options{Format: decode.JSON, Key: r.options.Key, MaxBytes: r.options.MaxBytes})
	d.Expect(columns)
	r.described[key] = d
	return d, nil
}

// read decodes a group and takes the size of its rows from an allowance.
func (r *reader) read(ctx context.Context, g *group, allowance *int64) (result decoded, err error) {
	d, err := r.decoderOf(g.groupKey)
	if err != nil {
		return decoded{failures: Part{Index: g.index}.Fail(err)}, nil
	}
	for records, index := g.records, g.index; len(records) > 0; {
		if *allowance < 0 {
			return result, ErrSplit
		}
		run, err := d.Next(ctx, records)
		if err != nil {
			return result, err
		}
		result.add(run, index[:run.Count], g.connect == "" && run.SchemaID == 0)
		if run.Rows != nil {
			*allowance -= sizeOf(asStruct(run.Rows))
		}
		records, index = records[run.Count:], index[run.Count:]
	}
	if r.reshape != nil {
		var reshaped []Part
		for _, part := range result.parts {
			parts, failures := r.reshape(part, g.member)
			reshaped = append(reshaped, parts...)
			result.failures = append(result.failures, failures...)
		}
		result.parts = reshaped
	}
	return result, nil
}

func sizeOf(data arrow.ArrayData) (bytes int64) {
	for _, buffer := range data.Buffers() {
		if buffer != nil {
			bytes += int64(buffer.Len())
		}
	}
	for _, child := range data.Children() {
		bytes += sizeOf(child)
	}
	return bytes
}

func (d *decoded) add(run decode.Run, index []int32, inferred bool) {
	seen := make([]bool, len(index))
	for _, f := range run.Failures {
		seen[f.Index] = true
		d.failures = append(d.failures, Failure{index[f.Index], f.Err})
	}
	part := Part{Rows: run.Rows, Index: make([]int32, len(run.Index)), Inferred: inferred, SchemaID: run.SchemaID}
	for i, at := range run.Index {
		seen[at] = true
		part.Index[i] = index[at]
	}
	for _, at := range run.Cut {
		d.cut = append(d.cut, index[at])
	}
	for at := range seen {
		if !seen[at] {
			d.nulls = append(d.nulls, index[at])
		}
	}
	switch {
	case run.Rows == nil:
	case run.Wrapped && inferred:
		d.failures = append(d.failures, part.Fail(errNoObject)...)
	default:
		d.parts = append(d.parts, part)
	}
}
