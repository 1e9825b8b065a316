package rebuild

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"sync/atomic"

	"github.com/apache/arrow-go/v18/arrow"
	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Check reads and converts all rows as [Service.Start] would, and stores nothing. It needs the same rights.
func (s *Service) Check(ctx context.Context, body protocol.RebuildTable) (*protocol.RebuildCheck, error) {
	return s.CheckRefill(ctx, body, nil)
}

// CheckRefill is [Service.Check] for [Service.StartRefill]. With a refill it checks the new table's definition and the old one's edits, and reads no rows.
func (s *Service) CheckRefill(ctx context.Context, body protocol.RebuildTable, refill *Refill) (*protocol.RebuildCheck, error) {
	old, r, err := s.prepare(ctx, body, refill)
	if err != nil {
		return nil, err
	}
	p, err := s.stage(&tablecatalog.Change{}, r, old)
	if err != nil {
		return nil, err
	}
	notes, err := s.checkPlan(ctx, r, old, p)
	if err != nil {
		return nil, err
	}
	ctx = auth.WithoutSession(ctx)
	notes = append(notes, p.textNotes(old.Newest().Schema)...)
	result := &protocol.RebuildCheck{Notes: append(p.notes(old.Options, r.Refill), notes...)}
	if result.Schema.Schema, result.Options, err = s.o.Catalog.CheckCreate(r.stagedName(), p.schema, p.options); err != nil {
		return nil, err
	}
	if result.Rows, err = s.countRows(ctx, old); err != nil {
		return nil, err
	}
	if result.Bytes, err = s.estimateBytes(ctx, old, bucketsOf(old)); err != nil {
		return nil, err
	}
	if refill != nil {
		result.Notes = append(result.Notes, "The rebuild can still stop if the table has values that the topic does not give.")
	}
	switch {
	case refill == nil:
		err = s.checkRows(ctx, r, old, p, result)
	case !refill.isOwnedByJob() && !refill.AllowLoss:
		err = s.checkUnedited(ctx, old.ID)
	}
	if stop, stops := errors.AsType[*StopError](err); stops {
		result.Reason = stop.Reason
		result.Findings = stop.Findings
		return result, nil
	}
	return result, err
}

// FindRefillMerges adds to the result of [Service.CheckRefill] the rows of the table that have the same new primary key.
func (s *Service) FindRefillMerges(ctx context.Context, body protocol.RebuildTable, check *protocol.RebuildCheck) error {
	old, _, err := s.prepare(ctx, body, nil)
	if err != nil {
		return err
	}
	p, err := newPlan(body.Reshape, old.Newest().Schema, old.Options)
	if err != nil {
		return err
	}
	release, err := s.takeSlot(ctx)
	if err != nil {
		return err
	}
	defer release()
	if stop := s.findRefillMerges(auth.WithoutSession(ctx), old, p); stop != nil {
		check.Reason = stop.Reason
		check.Findings = stop.Findings
	}
	return ctx.Err()
}

// checkRows also counts the rows that are left out.
func (s *Service) checkRows(ctx context.Context, r *record, old *tablecatalog.Table, p *plan, result *protocol.RebuildCheck) error {
	release, err := s.takeSlot(ctx)
	if err != nil {
		return err
	}
	defer release()
	toRows, err := p.newTransform(old.Newest().Schema, p.schema)
	if err != nil {
		return err
	}
	definition := protocol.CreateTable{Name: r.stagedName(), Schema: protocol.Schema{Schema: p.schema}, Options: p.options}
	draft, err := s.o.Tables.Writes.OpenDraft(ctx, definition, p.schema)
	if err != nil {
		return err
	}
	partitions := newPartitionCount(result.Options, routing.MaxPartitions)
	var stop *StopError
	var matching int64
	err = s.eachRow(ctx, old, flightrpc.Selection{}, func(all arrow.RecordBatch, name func(int64) string) error {
		rows, positions, err := p.where.apply(ctx, all)
		if err != nil {
			return err
		}
		matching += rows.NumRows()
		result.LeftOut += all.NumRows() - rows.NumRows()
		if p.where != nil && p.keepsRecordKeys { // the deletes of the rows that are left out need partitions too
			if err := partitions.add(all); err != nil {
				return refused(err)
			}
		}
		parts, err := toRows.apply(rows, nameAt(positions, name))
		if found, stops := errors.AsType[*StopError](err); stops {
			if stop != nil {
				found.Findings = append(stop.Findings, found.Findings...)
			}
			stop = found
			if len(stop.Findings) < maxFindings {
				return nil
			}
			stop.Findings = stop.Findings[:maxFindings]
		}
		for _, part := range parts {
			if err := errors.Join(draft.Check(part), partitions.add(part)); err != nil {
				return refused(err)
			}
		}
		return err
	})
	switch {
	case stop != nil:
		return stop
	case err != nil || !p.mayMerge():
		return err
	case p.keepRule == nil:
		return s.findMerges(ctx, old, p)
	}
	keys, err := s.countNewKeys(ctx, old, p)
	result.LeftOut += max(matching-keys, 0)
	return err
}

// partitionCount finds out whether rows need more partitions than a table can have.
type partitionCount struct {
	router *routing.Router
	keys   map[string]bool
	limit  int
}

func newPartitionCount(options protocol.Options, maxBuckets int) *partitionCount {
	router := routing.New(protocol.Options{Buckets: 1, PartitionBy: options.PartitionBy})
	return &partitionCount{router: router, keys: map[string]bool{}, limit: (maxBuckets-1)/int(options.Buckets) + 1}
}

func (c *partitionCount) add(rows arrow.RecordBatch) error {
	groups, err := c.router.Route(rows)
	for _, g := range groups {
		c.keys[g.Partition] = true
	}
	if len(c.keys) > c.limit {
		return invalid("the rows need more than %d partitions, which is the limit with this number of buckets", c.limit)
	}
	return err
}

// estimateBytes takes the copy of some buckets to be as large as they are. Rows that only the lake has are in a log again at first.
func (s *Service) estimateBytes(ctx context.Context, old *tablecatalog.Table, buckets iter.Seq[bucket]) (int64, error) {
	var logs atomic.Int64
	calls, asking := errgroup.WithContext(ctx)
	calls.SetLimit(concurrentCalls)
	for b := range buckets {
		calls.Go(func() error {
			state, err := s.o.Tables.Buckets.BucketState(asking, tableservice.WireBucket(b.id))
			if err != nil && !s.isGone(asking, b, err) {
				return fmt.Errorf("%s: %w", b, err)
			}
			logs.Add(max(state.LiveBytes, state.Bytes))
			return nil
		})
	}
	if err := calls.Wait(); err != nil || !old.Options.Lake {
		return logs.Load(), err
	}
	lake, err := s.o.Tables.Lakes.DescribeLake(ctx, flightrpc.OnLake{Name: old.Name})
	return max(logs.Load(), lake.Bytes) + lake.Bytes, err
}
