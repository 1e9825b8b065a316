package ingest

import (
	"context"
	"slices"

	"github.com/tidemark-io/tidemark/internal/base/warning"
	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const flattenedWarning = "flattened events do not tell an insert from an update, so a row can be lost if the source's primary key is " +
	"DEFERRABLE; do not flatten the events of such a table"

func (p *progress) noteFlattened(records []convert.Record, b *convert.Batch) {
	for i := len(b.Events) - 1; i >= 0; i-- {
		if e := &b.Events[i]; e.Columns != nil {
			p.Flattened = e.IsFlattened() && !b.HasDocuments() && convert.MayDeferKeys(records[i])
			return
		}
	}
}

// flattenedWarningOf is empty unless the latest rows were flattened events.
func flattenedWarningOf(p progress) string {
	if p.Flattened {
		return flattenedWarning
	}
	return ""
}

// warnOfUnorderedDeletes warns the creator of a definition with versioned deletes, unless its first records have log positions.
// topic is nil for a pattern.
func (ck *checker) warnOfUnorderedDeletes(ctx context.Context, d definition, topic *meta.Topic, start []position) {
	options := d.optionsIn(ck.definitions.tableOf(&d))
	if !options.VersionedDeletes || (topic != nil && ck.hasLogPositions(ctx, d, topic, start)) {
		return
	}
	warning.Add(ctx, "with --versioned-deletes, a delete needs a Debezium envelope with a log position or the row's version. Any other, such as "+
		"a tombstone, removes a newer row if it is sent again, and that row's repeated insert then goes to the errors table. "+
		"Outside Debezium, a key that is used again with a lower version than its delete is ignored")
}

// hasLogPositions is false if the first records cannot be read.
func (ck *checker) hasLogPositions(ctx context.Context, d definition, topic *meta.Topic, start []position) bool {
	d.TopicID = topic.ID
	_, e := ck.firstEvent(ctx, d, start)
	return e.Order().Position > 0
}

// firstFlattenedWarning is [flattenedWarningOf] for a definition that may not have stored a row yet.
func (ck *checker) firstFlattenedWarning(ctx context.Context, d definition, start []position) string {
	if d.Format == "" && len(d.Options.PrimaryKey) == 0 { // flattened events are not detected
		return ""
	}
	if record, e := ck.firstEvent(ctx, d, start); e.IsFlattened() && convert.MayDeferKeys(record) {
		return flattenedWarning
	}
	return ""
}

// firstEvent returns the first record with a value. The event is zero if that cannot be read, or is not taken for Debezium's.
func (ck *checker) firstEvent(ctx context.Context, d definition, start []position) (record convert.Record, e convert.Event) {
	if d.Format != "" && d.Format != protocol.FormatDebezium {
		return record, e
	}
	ctx, cancel := context.WithTimeout(ctx, previewTimeout)
	defer cancel()
	w := ck.dryWorker(&d)
	records, err := input{worker: w}.first(ctx, start)
	at := slices.IndexFunc(records, func(r convert.Record) bool { return r.Value != nil })
	if err != nil || at < 0 {
		return record, e
	}
	spec := protocol.IngestionSpec{Format: protocol.FormatDebezium, Subject: d.Subject, Options: d.Options}
	c := convert.New(spec, ck.o.Schemas, readReservation)
	if isDetected, _ := c.IsDebezium(ctx, records); !isDetected && d.Format == "" { // the ingestion reports an error
		return record, e
	}
	changes, err := c.Decode(ctx, records[at:at+1], nil)
	if err != nil {
		return record, e
	}
	return records[at], changes.Events[0]
}
