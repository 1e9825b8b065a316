package ingest

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/job/ingest/reason"
	"github.com/tidemark-io/tidemark/internal/job/ingest/replay"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// A record is unresolved from when it goes to the errors table, or is missed, until a replay finds that the table no longer lacks
// it or a user accepts it. Reads need that number without I/O, so it is the progress's counts less those in the definition.

// missedSuffix ends the reason of the one row that the errors table gets for a range of missed offsets.
const missedSuffix = "were deleted from the topic before they were read"

// recountTimeout keeps a large or unavailable table from holding up a new start.
const recountTimeout = 10 * time.Second

// resolution is the part of a progress's errors, missed records and caveats that reads do not warn of. A count is negative if the definition
// has inherited unresolved records.
type resolution struct {
	Errors int64 `json:"errors,omitempty"`
	Missed int64 `json:"missed,omitempty"`
	// Unreplayable counts the unresolved errors from before a new start that no replay takes, as when their topic is gone.
	Unreplayable int64 `json:"unreplayable,omitempty"`
	// Removed is by how much the errors of the progress exceed those that the latest replay has kept. It needs [meta.LevelRelease0120].
	Removed *int64 `json:"removed,omitempty"`
	// AcceptedBelow has for each partition the offset below which a user has accepted all errors.
	AcceptedBelow []int64      `json:"accepted_below,omitempty"`
	Caveats       caveatCounts `json:"caveats,omitempty"`
	// Defaults are the changed ones that a user has chosen not to give the table.
	Defaults []convert.ChangedDefault `json:"defaults,omitempty"`
}

func (d *definition) resolved() resolution {
	switch {
	case d.Resolved != nil:
		return *d.Resolved
	case d.Replay != nil: // of an earlier release
		return resolution{Errors: d.Replay.Moved + d.Replay.Skipped + d.Replay.Superseded}
	}
	return resolution{}
}

// unresolved returns how many of the errors and of the missed records the table may still lack.
func (d *definition) unresolved(counts protocol.IngestionCounts) (rejected, missed int64) {
	r := d.resolved()
	return max(counts.Errors-r.Errors, 0), max(counts.Missed-r.Missed, 0)
}

// removedErrors returns how many of the progress's errors replays have taken out of the errors table.
func (d *definition) removedErrors() int64 {
	switch removed := d.resolved().Removed; {
	case removed != nil:
		return *removed
	case d.Replay != nil: // of an earlier release
		return d.Replay.Moved + d.Replay.Skipped
	}
	return 0
}

// describeDifferences returns the warnings that [Service.Accept] ends.
func (d *definition) describeDifferences(counts protocol.IngestionCounts, caveats caveatCounts) (messages []string) {
	if message := d.describeUnresolved(counts); message != "" {
		messages = append(messages, message)
	}
	return append(messages, d.describeCaveats(caveats)...)
}

// describeUnresolved is empty if there is nothing to warn of.
func (d *definition) describeUnresolved(counts protocol.IngestionCounts) string {
	rejected, missed := d.unresolved(counts)
	unreplayable := d.resolved().Unreplayable
	if rejected+missed+unreplayable == 0 || d.Refills != "" {
		return ""
	}
	var records, commands []string
	if rejected > 0 {
		records = append(records, fmt.Sprintf("%s that ingestion %q could not store", recordsText(rejected), d.Name))
		commands = append(commands, fmt.Sprintf("'tidemark ingest replay %s' tries again", d.Name))
	}
	if unreplayable > 0 {
		const format = "%s that ingestion %q left in its errors table before a new start, and cannot replay"
		records = append(records, fmt.Sprintf(format, recordsText(unreplayable), d.Name))
	}
	if missed > 0 {
		records = append(records, fmt.Sprintf("%s that the topic had deleted before ingestion %q got there", recordsText(missed), d.Name))
	}
	commands = append(commands, fmt.Sprintf("'tidemark ingest accept %s' ends this warning", d.Name))
	return fmt.Sprintf("table %q lacks %s; %s", d.Table, strings.Join(records, ", and "), strings.Join(commands, ", and "))
}

func recordsText(count int64) string {
	if count == 1 {
		return "1 record"
	}
	return fmt.Sprint(count, " records")
}

// Accept ends the warnings about an ingestion's caveats, and the records that it has rejected or missed so far. Those stay in the errors table.
func (s *Service) Accept(ctx context.Context, body protocol.Named) (*protocol.Ingestion, error) {
	return s.lifecycle.Do(ctx, "accept errors of", body.Name, func(ctx context.Context, d *definition) error {
		p, err := s.progresses.of(d)
		if err != nil {
			return err
		}
		if len(d.describeDifferences(p.IngestionCounts, p.Caveats)) == 0 && !slices.ContainsFunc(p.ChangedDefaults, d.isUndecided) {
			return nil
		}
		if w := s.progresses.trackingWorker(d); w != nil { // counts that a crash lowered would hide later errors
			w.save(ctx)
		}
		d.Resolved = &resolution{
			Errors: p.Errors, Missed: p.Missed, Removed: d.resolved().Removed, AcceptedBelow: nextOffsets(p.Positions), Caveats: d.acceptedCaveats(p.Caveats),
			Defaults: convert.MergeDefaults(d.resolved().Defaults, p.ChangedDefaults),
		}
		return s.definitions.store(ctx, d)
	})
}

func nextOffsets(positions []position) []int64 {
	offsets := make([]int64, len(positions))
	for partition, at := range positions {
		offsets[partition] = at.Next
	}
	return offsets
}

// countUnresolved reads how many errors of some runs are unresolved. Those that the ingestion reads again are counted then.
func (et *errorsTables) countUnresolved(ctx context.Context, d *definition, runs ...replay.FormerRun) (count int64, err error) {
	accepted := d.resolved().AcceptedBelow
	for _, run := range runs {
		err := et.of(d).Reasons(ctx, run.Run, func(at replay.Position, why reason.Reason) {
			if at.IsBelow(run.Below) && !at.IsBelow(accepted) && !why.Code.IsSuperseded() && !strings.HasSuffix(why.Text, missedSuffix) {
				count++
			}
		})
		if err != nil {
			return 0, err
		}
	}
	return count, nil
}

// resolvedAfter returns the definition's resolution after a step of its replay. After the last, it corrects the last error.
func (w *worker) resolvedAfter(ctx context.Context, state replay.State) (*resolution, error) {
	if !state.Done {
		return w.def.Resolved, nil
	}
	p, _ := w.tracker.snapshot()
	left, err := w.errorsTables.countUnresolved(ctx, w.def, replay.FormerRun{Run: state.Run, Below: nextOffsets(p.Positions)})
	if err != nil {
		return nil, err
	}
	var kept int64
	var lastError string
	err = w.errorsTable().Reasons(ctx, state.Run, func(at replay.Position, why reason.Reason) {
		if at.Offset < p.position(at.Partition).Next && !strings.HasSuffix(why.Text, missedSuffix) { // as the progress counts them
			kept++
		}
		if !why.Code.IsSuperseded() {
			lastError = explain(&convert.Record{Partition: at.Partition, Offset: at.Offset}, why)
		}
	})
	if err != nil {
		return nil, err
	}
	w.tracker.update(func(p *progress) { p.LastError = lastError })
	r := w.def.resolved()
	r.Errors = p.Errors - left
	if w.o.Meta.View().Level() >= meta.LevelRelease0120 {
		r.Removed = new(p.Errors - kept)
	}
	return &r, nil
}

// detachUnresolved makes a definition keep its unresolved records without its progress, which is about to be removed.
func (st *starter) detachUnresolved(d *definition) {
	if p, err := st.progresses.of(d); err == nil {
		rejected, missed := d.unresolved(p.IngestionCounts)
		r := d.resolved()
		r.Errors = -rejected
		r.Missed = -missed
		r.Caveats = d.detachedCaveats(p.Caveats)
		d.Resolved = &r
	}
}

// inheritUnresolved takes a detached definition, after which d starts at some positions.
func (st *starter) inheritUnresolved(ctx context.Context, d, previous *definition, start []position) {
	if previous.Resolved == nil || (previous.TableID != 0 && previous.TableID != d.TableID) {
		return
	}
	rejected, missed := previous.unresolved(protocol.IngestionCounts{})
	d.Resolved = &resolution{Missed: -missed, Unreplayable: previous.Resolved.Unreplayable, Caveats: previous.Resolved.Caveats, Defaults: previous.Resolved.Defaults}
	if accepted := previous.Resolved.AcceptedBelow; previous.TopicID == d.TopicID {
		d.Resolved.AcceptedBelow = slices.Clone(accepted)
		for partition := range min(len(accepted), len(start)) {
			d.Resolved.AcceptedBelow[partition] = min(accepted[partition], start[partition].Next)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, recountTimeout)
	defer cancel()
	replayable, err := st.errorsTables.countUnresolved(ctx, d, d.FormerRuns...)
	if len(d.FormerRuns) == 0 || len(previous.Lost) > 0 { // otherwise the ingestion reads the others again
		d.Resolved.Unreplayable += max(rejected-replayable, 0)
	} else if err != nil {
		replayable = rejected
	}
	d.Resolved.Errors = -replayable
}
