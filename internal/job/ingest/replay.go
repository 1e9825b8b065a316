package ingest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"

	"github.com/tidemark-io/tidemark/internal/base/warning"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/job/ingest/replay"
	"github.com/tidemark-io/tidemark/internal/job/tablejob"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func (d *definition) isReplaying() bool { return d.Replay != nil && !d.Replay.Done }

// Replay begins to move the records that now fit from the errors table into the table, unless that is under way.
func (s *Service) Replay(ctx context.Context, body protocol.Named) (*protocol.Ingestion, error) {
	return s.lifecycle.Do(ctx, "replay", body.Name, func(ctx context.Context, d *definition) error {
		if d.Topics != "" {
			return nil
		}
		if err := s.checkReplayable(ctx, d); err != nil {
			return tableservice.Errorf(tableservice.Precondition, "ingestion %q cannot replay: %s", d.Name, tableservice.Message(err))
		}
		if d.isReplaying() {
			return nil
		}
		if t := s.definitions.tableOf(d); t != nil && t.Keyed() && t.Partitioned && t.Lifecycle.Edit != "" {
			warning.Add(ctx, "if a partition of table %q was dropped, the replay stores its records all the same", t.Name)
		}
		// Only records below the saved progress are replayed, and a crash must not make those fewer than the caller has seen.
		if w := s.progresses.trackingWorker(d); w != nil {
			w.save(ctx)
		}
		previous := d.Replay
		d.FormerSources = lastOf(d.ownSources(), maxFormerSources)
		d.Replay = replay.Begin(previous, d.runID(), rand.Uint64())
		err := s.definitions.storeWithKey(ctx, d, tablecatalog.SourceKey(d.Replay.Run), jobrecord.Encode(progress{}))
		if err != nil || previous == nil {
			return err
		}
		return jobrecord.Remove(ctx, s.o.Meta, tablecatalog.SourceKey(previous.Run))
	})
}

// checkReplayable returns what would stall a replay. That would also keep the ingestion from reading, and a rebuild from its swap.
func (s *Service) checkReplayable(ctx context.Context, d *definition) error {
	if s.o.Owner(s.o.Meta.View(), d.Name) == supervisor.NoOwner {
		return errors.New(tablejob.NoOwnerReason)
	}
	d = cmp.Or(s.definitions.followTable(d), d)
	ctx = s.o.AsCreator(ctx, d.Creator)
	if err := cmp.Or(d.checkCreator(ctx), d.authorize(ctx), s.definitions.checkEarlierTopics(ctx, d)); err != nil {
		return err
	}
	if d.TableID != 0 {
		t, err := storedTable{o: s.o, def: d}.table()
		if err != nil {
			return err
		}
		if err := d.checkUnmatched(t); err != nil {
			return err
		}
	}
	t, err := s.o.Catalog.Table(s.errorsTables.nameOf(d))
	switch {
	case err != nil: // there is nothing to replay
		return nil
	case t.Buckets > 1:
		return fmt.Errorf("table %q has several buckets, so its records cannot be read in their order", t.Name)
	}
	return cmp.Or(checkErrorsTable(t), auth.Authorize(ctx, auth.Write, auth.Topic(t.Name)))
}

// errRedefined ends a replay's attempt after a change of the definition, whose next worker goes on.
var errRedefined = errors.New("the definition has changed")

// replayer moves records from the errors table into the table. It implements [replay.Ingestion].
type replayer struct{ run *run }

// replay does a step of the definition's replay, and stores its new state.
func (p replayer) replay(ctx context.Context) error {
	if err := p.run.checkRights(ctx); err != nil {
		return err
	}
	reserved := int64(2 * readReservation) // a batch of the errors table, and one of the topic
	if err := p.run.budget.acquire(ctx, reserved); err != nil {
		return err
	}
	defer p.run.budget.release(&reserved)
	p.run.keyEvidence = p.run.worker.tracker.keyEvidence()
	job := replay.Job{
		Ingestion: p, Errors: p.run.worker.errorsTable(), State: *p.run.def.Replay, FormerRuns: p.run.def.FormerRuns,
		OwnSources: p.run.def.ownSources(), SinceMs: p.run.def.firstCreatedMs(), NowMs: func() int64 { return p.run.o.Now().UnixMilli() },
	}
	saved, _ := p.run.worker.tracker.snapshot()
	job.UnrecordedUntilMs = p.run.def.unrecordedUntilMs(saved)
	if former := p.run.def.FormerSettings; former != nil {
		job.ForgottenUntilMs = former.ForgottenMs
	}
	if t := p.run.def.Truncation; t != nil {
		job.Truncation = &replay.Position{Partition: t.Partition, Offset: t.Offset}
	}
	state, err := job.Step(ctx)
	if p.run.redefined {
		return nil
	}
	if err != nil {
		return err
	}
	resolved, err := p.run.worker.resolvedAfter(ctx, state)
	if err != nil {
		return err
	}
	return p.run.redefine(ctx, func(d *definition) {
		d.Replay = &state
		d.Resolved = resolved
		d.FormerRuns = nil
	})
}

func (p replayer) Table() (*tablecatalog.Table, error) {
	if p.run.def.TableID == 0 {
		return nil, nil
	}
	return p.run.table()
}

func (p replayer) NextOffset(partition int32) int64 {
	return p.run.worker.tracker.position(partition).Next
}

func (p replayer) Restore(ctx context.Context, records []convert.Record) (int, error) {
	return p.run.input.restore(ctx, records)
}

func (p replayer) IsRedacted(record *convert.Record) bool { return originalChecksum(record) != nil }

// ReadTopic reads up to the end, not the progress, because buckets can be ahead of that.
func (p replayer) ReadTopic(ctx context.Context, sinceMs int64, first map[int32]int64, visit func([]convert.Record) error) error {
	in := p.run.input
	topic, exists := p.run.o.Meta.View().TopicByID(p.run.def.TopicID)
	if !exists {
		return nil
	}
	for partition := range topic.Partitions() {
		state, err := in.state(ctx, partition)
		if err != nil {
			return err
		}
		from, err := p.run.o.Tables.Buckets.OffsetForTimestamp(ctx, in.bucket(partition), sinceMs)
		if err != nil {
			return err
		}
		if offset, known := first[partition]; known {
			from = min(from, offset)
		}
		err = in.records(ctx, partition, max(from, state.LogStart), state.HighWatermark, func(records []convert.Record) (bool, error) {
			return true, visit(records)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (p replayer) Convert(ctx context.Context, records []convert.Record) (replay.Converted, error) {
	if err := p.run.checkRights(ctx); err != nil {
		return replay.Converted{}, err
	}
	planned, err := p.run.plan(ctx, group{records: records})
	switch {
	case err != nil:
		return replay.Converted{}, err
	case planned.change != nil:
		if err := p.run.redefine(ctx, planned.change); err != nil {
			return replay.Converted{}, err
		}
		return replay.Converted{}, errRedefined
	case planned.splitAt > 0:
		return p.Convert(ctx, records[:planned.splitAt])
	case planned.truncation != nil:
		planned = failing(errors.New("a truncation is not replayed, because it would delete newer rows"))
	}
	return replay.Converted{Records: records, Batch: planned.batch, Table: planned.table}, nil
}

func (p replayer) Reject(ctx context.Context, records []convert.Record, failures []convert.Failure) error {
	return p.run.worker.reject(ctx, records, failures)
}

func (p replayer) Store(ctx context.Context, c replay.Converted, veto func(int32) error, unread func(routing.Target) *int64) ([]routing.Target, error) {
	if err := c.Batch.Withhold(veto); err != nil {
		return nil, err
	}
	commit, err := p.run.checkEvents(ctx, c.Table, c.Records, c.Batch)
	if err != nil {
		return nil, err
	}
	if err := p.Reject(ctx, c.Records, c.Batch.Failures); err != nil {
		return nil, err
	}
	outcomes, err := p.run.write(ctx, c.Table, c.Records, c.Batch, unread)
	if err != nil {
		return nil, err
	}
	var written []routing.Target
	for _, result := range outcomes {
		if result.err != nil {
			return nil, atBucket(c.Table, result.sent.to, result.err)
		}
		c.Batch.Failures = append(c.Batch.Failures, result.refused...)
		written = append(written, result.sent.to)
	}
	commit()
	p.run.worker.tracker.update(func(stored *progress) { stored.noteValues(c.Batch) })
	return written, nil
}
