package lakehost

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketable"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/jobapi"
	"github.com/tidemark-io/tidemark/internal/job/jobs"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/lakestate"
	"github.com/tidemark-io/tidemark/internal/service/observe"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// lagTimeout keeps a store or leader that does not answer from hiding the error of the last round.
const lagTimeout = 2 * time.Second

// Status describes the lake of a table that this node owns.
func (h *Host) Status(ctx context.Context, id meta.TableID) (protocol.LakeStatus, error) {
	o, err := h.ownerOf(ctx, id)
	if err != nil {
		return protocol.LakeStatus{}, err
	}
	t, err := h.o.Catalog.ByID(id)
	if err != nil {
		return protocol.LakeStatus{}, err
	}
	lake, lagRows := h.lagRows(ctx, t.Table)
	view := h.o.Meta.View()
	s, err := lakestate.Get(view, id)
	status := protocol.LakeStatus{
		Owner: h.o.NodeID, MetadataLocation: s.MetadataLocation, CommittedMs: s.CommittedMs, Files: s.Files, Bytes: s.Bytes,
		LagRows: lagRows, CatalogError: h.catalogError(view, id), Notes: lake.Notes(h.definition(t)),
	}
	status.SortedBy, status.SortedRows = lake.SortedRows(h.definition(t))
	if lake != nil {
		status.Rows = lake.Stats().Rows
	}
	if lake.NeedsRewrite(h.definition(t)) {
		status.Notes = append(status.Notes, rewriteNote)
	}
	status.Notes = append(status.Notes, lostRows(view, t.Table, lake)...)
	if failure := o.failure(); failure != nil {
		status.Error = failure.Error()
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if lagRows != 0 {
		status.LagMs = o.lagLocked().Milliseconds()
	}
	return status, err
}

// lostRows names the first offsets that a repair has given up, since engines read the table without them and report nothing.
func lostRows(view *meta.State, t *meta.Table, lake *laketable.Table) (notes []string) {
	const maxNotes = 10
	if lake == nil || t.Kind != meta.LogTable {
		return nil
	}
	for _, b := range allBuckets(t) {
		needs, err := needsOf(view, b.id)
		if err != nil { // the rounds report it
			continue
		}
		needed := laketable.Range{From: needs.onlyInLake.From, To: min(needs.onlyInLake.To, lake.Offset(bucketOf(b.id)))}
		for _, gap := range lake.Gaps(bucketOf(b.id), needed) {
			if len(notes) == maxNotes {
				return append(notes, "more rows are lost; 'tidemark check' lists them")
			}
			notes = append(notes, fmt.Sprintf("%s of %s are lost", gap, bucketName(t, b.id)))
		}
	}
	return notes
}

// catalogError returns why the external catalog is behind, or "".
func (h *Host) catalogError(view *meta.State, id meta.TableID) string {
	if !h.o.Published {
		return ""
	}
	return lakestate.Error(view, id, lakestate.SourceCatalog)
}

// lagRows returns a table's lake, which may be nil, and how many rows or changes it lacks, or -1.
func (h *Host) lagRows(ctx context.Context, t *meta.Table) (lake *laketable.Table, rows int64) {
	ctx, cancel := context.WithTimeout(ctx, lagTimeout)
	defer cancel()
	lake, err := h.current(ctx, t.ID)
	if err != nil {
		return lake, -1
	}
	targets, failed := h.targets(ctx, t, lake, nil)
	if len(failed) > 0 {
		return lake, -1
	}
	for _, target := range targets {
		from, _ := h.missingFrom(t, lake, target.id) // targets has read the extent
		rows += max(target.end-from, 0)
	}
	return lake, rows
}

func (h *Host) describeJob(ctx context.Context, view *meta.State, id meta.TableID) (jobs.Description, error) {
	t, _ := view.TableByID(id)
	rightsNames := h.o.Catalog.RightsNamesAsOf(view, t)
	job := jobs.OfTopics(ctx, t.Name, rightsNames[0], rightsNames[1:]...)
	job.MayRead = job.MayDescribe // as for [Host.Status]
	job.Table = id
	job.Sources = []string{t.Name}
	job.Unlisted = rightsNames[0] != t.Name // it belongs to a rebuild
	if reason := h.catalogError(view, id); reason != "" {
		job.Status = jobs.Failing("the external catalog is behind: %s", reason)
	}
	return job, nil
}

// measureLag counts the rows that a lake lacks. Unlike [Host.lagRows] it does not open an idle lake, whose offsets stay cached.
func (h *Host) measureLag(ctx context.Context, o *owner) jobapi.Lag {
	t, err := h.o.Catalog.ByID(o.id)
	if err != nil || !t.Options.Lake {
		return jobapi.Lag{}
	}
	o.mu.Lock()
	age := o.lagLocked().Milliseconds()
	o.mu.Unlock()
	var rows atomic.Int64
	all := allBuckets(t.Table)
	failed := h.eachBucket(all, func(i int) error {
		end, endErr := h.leaders.HighWatermark(ctx, all[i].id)
		copied, copiedErr := h.End(ctx, all[i].id)
		retained, retainedErr := h.missingFrom(t.Table, nil, all[i].id)
		rows.Add(max(end-max(copied, retained), 0))
		return errors.Join(endErr, copiedErr, retainedErr)
	})
	switch {
	case len(failed) > 0:
		return jobapi.Lag{Ms: &age}
	case rows.Load() == 0:
		age = 0
	}
	return jobapi.Lag{Records: new(rows.Load()), Ms: &age}
}

// States returns the metrics of the lakes that this node owns.
func (h *Host) States() (states []observe.LakeState) {
	view := h.o.Meta.View()
	for _, o := range h.owners.Workers() {
		t, exists := view.TableByID(o.id) // it may have been renamed
		if !exists {
			continue
		}
		s, _ := lakestate.Get(view, o.id) // its rounds fail with the error
		failing := o.failure() != nil || h.catalogError(view, o.id) != ""
		o.mu.Lock()
		if o.freshness > 0 {
			states = append(states, observe.LakeState{
				Table: t.Name, Lag: o.lagLocked(), Freshness: o.freshness, Files: s.Files, Bytes: s.Bytes, Commits: o.commits,
				Failing: failing,
			})
		}
		o.mu.Unlock()
	}
	return states
}
