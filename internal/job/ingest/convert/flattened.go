package convert

import (
	"bytes"
	"hash/crc32"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
)

const (
	// deletedField is added by ExtractNewRecordState and ExtractNewDocumentState in their rewrite modes.
	deletedField = "__deleted"
	// connectorHeader is on every record of Debezium's later versions.
	connectorHeader = "__debezium.context.connectorName"
)

func hasHeader(record Record, name string) bool {
	return slices.ContainsFunc(record.Headers, func(h batch.RecordHeader) bool { return h.Key == name })
}

// MayDeferKeys reports whether a record's database has deferrable primary keys, or is not named.
func MayDeferKeys(record Record) bool {
	return !slices.ContainsFunc(record.Headers, func(h batch.RecordHeader) bool {
		return h.Key == connectorHeader && string(h.Value) != "postgresql" && string(h.Value) != "oracle"
	})
}

// IsRewritten reports whether the event is flattened in a mode whose deletes can have the values of their rows.
func (e *Event) IsRewritten() bool { return e.rewritten.text != nil || e.rewritten.values != nil }

// Fingerprint stands for the values of a row, other than nulls and zeros.
type Fingerprint struct {
	Sum    uint32
	Values int32
}

// Fingerprint is zero unless the event is rewritten. It leaves out the fields that the transform adds, such as __op.
func (e *Event) Fingerprint() (f Fingerprint) {
	add := func(name, value []byte) bool {
		if !bytes.HasPrefix(name, []byte("__")) && !isNullOrZero(value) {
			f.Sum = crc32.Update(f.Sum, crc32.IEEETable, value)
			f.Values++
		}
		return true
	}
	text := e.rewritten.text
	if e.rewritten.values != nil {
		text = arrowtext.AppendJSON(nil, e.rewritten.values, e.rewritten.at)
	}
	members(text, add)
	return f
}

// addFlattened adds events that are plain rows. The other delete modes send tombstones or nothing.
func (r *eventReader) addFlattened(part Part) {
	deleted := column(part.Rows, deletedField)
	if deleted == nil {
		r.changes.add(part, false)
		return
	}
	part.Rows = withoutFields(part.Rows, func(f arrow.Field) bool { return f.Name == deletedField })
	var upserts, deletes []int32
	rows := array.RecordToStructArray(part.Rows)
	for at, index := range part.Index {
		if e := &r.changes.Events[index]; !e.IsRewritten() {
			e.rewritten = eventPart{values: rows, at: at}
		}
		switch {
		case deleted.ValueStr(at) != "true":
			upserts = append(upserts, int32(at))
		case r.records[index].Key == nil, r.hasNamedKey(part.Rows, at):
			deletes = append(deletes, int32(at))
		default: // MongoDB's value is empty
			r.changes.Tombstones = append(r.changes.Tombstones, index)
		}
	}
	if len(upserts) > 0 {
		r.addSome(part, upserts, false)
	}
	if len(deletes) > 0 {
		r.addSome(part, deletes, true)
	}
}

// hasNamedKey reports whether the definition names a primary key, and a row has its values.
func (r *eventReader) hasNamedKey(rows arrow.RecordBatch, at int) bool {
	names := r.converter.spec.Options.PrimaryKey
	lacks := func(name string) bool {
		values := column(rows, name)
		return values == nil || values.IsNull(at)
	}
	return len(names) > 0 && !slices.ContainsFunc(names, lacks)
}

func withoutFields(rows arrow.RecordBatch, unwanted func(arrow.Field) bool) arrow.RecordBatch {
	kept := slices.DeleteFunc(rows.Schema().Fields(), unwanted)
	return asRows(prune(asStruct(rows), arrow.StructOf(kept...)))
}
