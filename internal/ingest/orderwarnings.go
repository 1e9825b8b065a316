package ingest

import (
	"context"
	"slices"

	"github.com/tidemark-io/tidemark/internal/base/warning"
	"github.com/tidemark-io/tidemark/internal/ingest/convert"
	"github.com/tidemark-io/tidemark/meta"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const flattenedWarning = "flattened events do not tell an insert from an update, so a row can be lost if the source's primary key is " +
	"DEFERRABLE; do not flatten the events of such a table"

func (p *progress) noteFlattened(b *convert.Batch) {
	for i := len(b.Events) - 1; i >= 0; i-- {
		if e := &b.Events[i]; e.Columns != nil {
			p.Flattened = e.IsFlattened() && !b.HasDocuments()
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
func (s *Service) warnOfUnorderedDeletes(ctx context.Context, d definition, topic *meta.Topic, start []position) {
	options := d.Options
	if t := s.tableOf(&d); t != nil {
		options = t.Options
	}
	if !options.VersionedDeletes || (topic != nil && s.hasLogPositions(ctx, d, topic, start)) {
		return
	}
	warning.Add(ctx, "with --versioned-deletes, a delete needs a Debezium envelope with a log position or the row's version. Any other, such as "+
		"a tombstone, removes a newer row if it is sent again, and that row's repeated insert then goes to the errors table")
}

// hasLogPositions is false if the first records cannot be read.
func (s *Service) hasLogPositions(ctx context.Context, d definition, topic *meta.Topic, start []position) bool {
	ctx, cancel := context.WithTimeout(ctx, previewTimeout)
	defer cancel()
	d.TopicID = topic.ID
	records, err := input{worker: &worker{service: s, o: &s.o, def: &d}}.first(ctx, start)
	at := slices.IndexFunc(records, func(r convert.Record) bool { return r.Value != nil })
	if err != nil || at < 0 || (d.Format != "" && d.Format != protocol.FormatDebezium) {
		return false
	}
	spec := protocol.IngestionSpec{Format: protocol.FormatDebezium, Subject: d.Subject}
	changes, err := convert.New(spec, s.o.Schemas, readReservation).Decode(ctx, records[at:at+1], nil)
	return err == nil && changes.Events[0].Order().Position > 0
}
