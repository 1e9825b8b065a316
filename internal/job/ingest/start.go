package ingest

import (
	"context"
	"fmt"
	"math/rand/v2"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// starter creates ingestions, starts them again at a place, and retires them. It passes on what a successor inherits.
type starter struct {
	o            *Options
	definitions  *definitions
	errorsTables *errorsTables
	progresses   *progresses
	checker      *checker
}

// create stores the new definition of one topic, if the caller has the rights that it will need.
func (st *starter) create(ctx context.Context, d *definition, from protocol.Place) error {
	if err := st.checker.checkNew(ctx, d); err != nil {
		return err
	}
	if err := st.errorsTables.freeTableName(ctx, d); err != nil {
		return err
	}
	if err := st.checker.checkSettings(ctx, d); err != nil {
		return err
	}
	topic, start, err := st.findStart(ctx, d, from)
	if err != nil {
		return err
	}
	if d.Parent == nil { // a member stays, so that its pattern shows why it fails
		if _, err := st.checker.preview(ctx, *d, topic, start); err != nil {
			return err
		}
		st.checker.warnOfUnorderedDeletes(ctx, *d, topic, start)
	}
	d.YieldsKeys = true
	d.KnowsEdits = true
	d.FollowsDefaults = st.o.Meta.View().Level() >= meta.LevelRelease0120
	st.o.Audit(ctx, "create ingestion", d.Name, d.auditDetail())
	return st.startAt(ctx, d, topic, start)
}

// findStart returns the topic that now has the name, and the positions of a place in it.
func (st *starter) findStart(ctx context.Context, d *definition, from protocol.Place) (*meta.Topic, []position, error) {
	topic, ok := st.o.Meta.View().Topic(d.Topic)
	if !ok {
		return nil, nil, fmt.Errorf("topic %.300q %w", d.Topic, tablecatalog.ErrNotFound)
	}
	if err := st.definitions.checkFeedback(d); err != nil {
		return nil, nil, err
	}
	start, err := st.resolve(ctx, d, topic, from)
	return topic, start, err
}

// startAt stores a definition with a new source.
func (st *starter) startAt(ctx context.Context, d *definition, topic *meta.Topic, start []position) error {
	previous := *d
	*d = definition{
		Record: d.Record, IngestionSpec: d.IngestionSpec, Creator: d.Creator, CreatedMs: d.CreatedMs, Parent: d.Parent,
		TopicID: topic.ID, YieldsKeys: d.YieldsKeys, ErrorsBase: d.ErrorsBase, KnowsEdits: d.KnowsEdits, FollowsDefaults: d.FollowsDefaults,
	}
	if t, err := st.o.Catalog.Table(d.Table); err == nil {
		d.bindToExisting(t)
	}
	obsolete := st.succeed(ctx, d, &previous, start)
	if err := st.definitions.noteEarlierRows(ctx, d); err != nil {
		return err
	}
	if err := st.storeWithSource(ctx, d, start); err != nil {
		return err
	}
	return jobrecord.Remove(ctx, st.o.Meta, obsolete...)
}

// storeWithSource gives a definition a new source and stores both.
func (st *starter) storeWithSource(ctx context.Context, d *definition, start []position) error {
	if err := st.o.Prepare(ctx); err != nil {
		return err
	}
	d.Source = rand.Uint64()
	first := progress{Positions: start}
	first.markStarts(st.o.Now())
	return st.definitions.storeWithKey(ctx, d, d.progressKey(), jobrecord.Encode(first))
}
