package ingest

import (
	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/meta/objectstate"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// mergesCompacted reports whether a table's rows depend on earlier records of a key, which compaction removes from the topic.
func (ck *checker) mergesCompacted(d *definition, options protocol.Options) bool {
	topic, exists := ck.o.Meta.View().Topic(d.Topic)
	if !exists || (len(options.Aggregates) == 0 && options.Merge != protocol.MergeFirst) {
		return false
	}
	config, err := ck.o.TopicConfig(topic.Name, objectstate.Settings(topic))
	return err == nil && config.CleanupPolicy.Compacts()
}

// noteGap adds a caveat if compaction has overtaken the reader. What it had removed before the start was never to be read.
func (r *reader) noteGap(b protocol.Batch) {
	if b.GapMs == 0 || !r.input.isCompacted() {
		return
	}
	r.worker.tracker.update(func(p *progress) {
		if b.GapMs > max(p.StartedMs, r.worker.def.CreatedMs) {
			p.addCaveats(convert.Compacted)
		}
	})
}

// compactionWarning is empty for most definitions.
func (ck *checker) compactionWarning(d *definition) string {
	options := d.optionsIn(ck.definitions.tableOf(d))
	if !ck.mergesCompacted(d, options) {
		return ""
	}
	return "the topic is compacted, so the rows lack the records that it had lost before the ingestion began"
}
