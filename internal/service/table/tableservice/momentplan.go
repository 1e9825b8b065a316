package tableservice

import (
	"context"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/warning"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/internal/meta"
)

// PinFunc is [Plans.Pin] or [Plans.PinAtOneMoment].
type PinFunc func(ctx context.Context, p *Plan) error

// PinAtOneMoment is [Plans.Pin] for a query of one table, whose selection has neither offsets nor times. The tickets then read their
// buckets at one moment. That takes further calls only if the buckets have grown since this node's last query of them.
func (s *Plans) PinAtOneMoment(ctx context.Context, p *Plan) error {
	if err := s.Pin(ctx, p); err != nil || s.meta.View().Level() < meta.LevelRelease0120 { // a node of release 0.11.0 knows no moment
		return err
	}
	deadline := time.Now().Add(loadGapWait)
	for round := 1; p.needsMoment(); round++ {
		if s.seen.hadBefore(p.began, p.ends) {
			p.readToEnds()
			return nil
		}
		if round == maxPinTries || (round > roundsWithoutClock && time.Now().After(deadline)) {
			warning.Add(ctx, "%s", missedMoment(p.Table.Name))
			return nil
		}
		earlier := *p
		var ms int64
		if round >= roundsWithoutClock {
			ms = s.awaitNextMillisecond()
		}
		if err := s.planAgain(ctx, p); err != nil {
			return err
		}
		if err := s.Pin(ctx, p); err != nil {
			return err
		}
		if ms == 0 || p.Table.ID != earlier.Table.ID || p.loads != earlier.loads { // a time could fall within a load
			continue
		}
		s.readToTime(ctx, p, earlier.ends, ms)
		break
	}
	return nil
}

// needsMoment reports whether a pinned plan reads several buckets, or could if the table got a partition.
func (p *Plan) needsMoment() bool {
	if len(p.ends) != 1 {
		return len(p.ends) > 1
	}
	schema := p.Table.Schema()
	var columns []string
	for _, text := range p.Table.Options.PartitionBy {
		columns = append(columns, routing.ParsePartitionField(text, schema).Column)
	}
	values, isListed := p.filter.predicateOrNil().Keys(schema, columns)
	return !isListed || len(values) > 1
}

// readToTime makes the tickets of a pinned plan leave out what was committed from a time on, but nothing below some earlier ends.
func (s *Plans) readToTime(ctx context.Context, p *Plan, earlier []bucketEnd, ms int64) {
	ctx, cancel := context.WithTimeout(ctx, endsTimeout)
	defer cancel()
	if s.moveBack(ctx, p.ends, earlier, ms) != nil {
		warning.Add(ctx, "%s", missedMoment(p.Table.Name))
		return
	}
	p.readToEnds()
}

// readToEnds makes the tickets of a pinned plan leave out what lies beyond its ends.
func (p *Plan) readToEnds() {
	for i, end := range p.ends {
		t := &p.Tickets[i]
		if p.snapshot {
			t.Planned = &flightrpc.Planned{Offset: end.offset, LastCommit: p.loads.lastCommit, IsPreferred: true}
		} else {
			setRange(t, *t.Offset, max(*t.Offset, end.offset))
		}
	}
	if !p.snapshot {
		p.countPinned()
	}
}
