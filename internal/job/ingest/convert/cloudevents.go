package convert

import (
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
)

// In binary mode, a CloudEvent has its attributes in headers whose names begin with attributePrefix. Each has a type.
const (
	attributePrefix = "ce_"
	eventTypeHeader = attributePrefix + "type"
)

// withAttributes returns records in which the objects of CloudEvents have their attributes as members, named as the headers are.
// All rules for fields then apply to them.
func (c *Converter) withAttributes(records []Record, table *arrow.Schema) []Record {
	isCloudEvent := func(r Record) bool { return hasHeader(r, eventTypeHeader) }
	if c.flexible == nil || !slices.ContainsFunc(records, isCloudEvent) {
		return records
	}
	records = slices.Clone(records)
	for i, record := range records {
		if _, payload := unwrap(record.Value); !isCloudEvent(record) || len(payload) != len(record.Value) {
			continue
		}
		rows := splitRows(record.Value)
		for at, object := range rows.objects {
			rows.objects[at] = c.addAttributes(object, record.Headers, table)
		}
		if len(rows.objects) > 0 {
			records[i].Value = rows.text()
		}
	}
	return records
}

// addAttributes leaves out an attribute whose name the object has, and one for which the ingestion may have no right to add a column.
func (c *Converter) addAttributes(object []byte, headers []batch.RecordHeader, table *arrow.Schema) []byte {
	var taken []string
	isEmpty := true
	members(object, func(name, _ []byte) bool {
		isEmpty = false
		if strings.HasPrefix(string(name), attributePrefix) {
			taken = append(taken, string(name))
		}
		return true
	})
	changed := slices.Clone(object[:len(object)-len("}")])
	for _, h := range headers {
		if !strings.HasPrefix(h.Key, attributePrefix) || h.Value == nil || !utf8.Valid(h.Value) || slices.Contains(taken, h.Key) {
			continue
		}
		if c.hasFixedColumns && table != nil && !table.HasField(h.Key) {
			continue
		}
		if !isEmpty {
			changed = append(changed, ',')
		}
		isEmpty = false
		changed = append(arrowtext.AppendJSONString(changed, h.Key), ':')
		changed = arrowtext.AppendJSONString(changed, string(h.Value))
	}
	return append(changed, '}')
}
