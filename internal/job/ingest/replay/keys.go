package replay

import (
	"context"
	"errors"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
)

// keyReader finds the primary keys of records, also of those whose other values do not fit.
type keyReader struct {
	// converters is the result of [Ingestion.KeyConverters].
	converters []*convert.Converter
	table      *tablecatalog.Table
}

// reading is what one converter makes of a record. It is zero if the record is skipped, as by a filter.
type reading struct {
	changes []change
	failed  bool
}

// storedKeys is what a record may have changed when it was stored.
type storedKeys struct {
	// certain has the changes of the keys that all settings give which can decode the record, and doubtful those of the other keys.
	certain, doubtful []change
	// isUnknown means that none can decode it.
	isUnknown bool
}

// eachCandidate visits records with the changes that the present settings make of them.
func (k keyReader) eachCandidate(ctx context.Context, records []convert.Record, visit func(*convert.Record, []change)) error {
	readings, err := k.read(ctx, k.converters[0], records)
	for i, r := range readings {
		visit(&records[i], r.changes)
	}
	return err
}

// eachStored visits records of the topic. Nothing tells under which settings each was stored, so it tries all.
func (k keyReader) eachStored(ctx context.Context, records []convert.Record, visit func(*convert.Record, storedKeys)) error {
	byConverter := make([][]reading, len(k.converters))
	for at, c := range k.converters {
		var err error
		byConverter[at], err = k.read(ctx, c, records)
		if err != nil {
			return err
		}
	}
	var decoded []reading
	for i := range records {
		decoded = decoded[:0]
		for _, readings := range byConverter {
			if !readings[i].failed {
				decoded = append(decoded, readings[i])
			}
		}
		visit(&records[i], compareReadings(decoded))
	}
	return nil
}

// compareReadings takes those of one record that have not failed.
func compareReadings(all []reading) storedKeys {
	if len(all) == 1 {
		return storedKeys{certain: all[0].changes}
	}
	givenBy := map[string]int{}
	for _, r := range all {
		isCounted := map[string]bool{}
		for _, c := range r.changes {
			if !isCounted[c.key] {
				isCounted[c.key] = true
				givenBy[c.key]++
			}
		}
	}
	keys := storedKeys{isUnknown: len(all) == 0}
	for _, r := range all {
		for _, c := range r.changes {
			if givenBy[c.key] == len(all) {
				keys.certain = append(keys.certain, c)
			} else {
				keys.doubtful = append(keys.doubtful, c)
			}
		}
	}
	return keys
}

// read returns a reading for each record.
func (k keyReader) read(ctx context.Context, converter *convert.Converter, records []convert.Record) ([]reading, error) {
	schema := k.table.Newest().Schema
	primaryKey := k.table.Options.PrimaryKey
	var b *convert.Batch
	decoded, err := converter.Decode(ctx, records, schema)
	if err == nil {
		b, err = converter.Assemble(ctx, records, decoded, arrowcast.Subset(schema, arrow.NewSchema(nil, nil), primaryKey...), primaryKey)
	}
	if errors.Is(err, convert.ErrSplit) && len(records) > 1 {
		first, err := k.read(ctx, converter, records[:len(records)/2])
		if err != nil {
			return nil, err
		}
		second, err := k.read(ctx, converter, records[len(records)/2:])
		return slices.Concat(first, second), err
	}
	if err != nil {
		return nil, err
	}
	readings := make([]reading, len(records))
	for _, f := range b.Failures {
		readings[f.Index].failed = true
	}
	if len(b.Index) == 0 {
		return readings, nil
	}
	keys := rowcodec.NewKeys(b.Rows, primaryKey)
	var key []byte
	for row, index := range b.Index {
		key = keys.Append(key[:0], row)
		readings[index].changes = append(readings[index].changes, change{key: string(key), deletes: b.Deletes(b.Rows, row, index)})
	}
	return readings, nil
}
