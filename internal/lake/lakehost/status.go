package lakehost

import (
	"context"
	"fmt"
	"time"

	"github.com/tidemark-io/tidemark/internal/lake/lakestate"
	"github.com/tidemark-io/tidemark/internal/lake/laketable"
	"github.com/tidemark-io/tidemark/meta"
	"github.com/tidemark-io/tidemark/observe"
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
		status.LagMs = max(h.o.Now().Sub(o.complete), 0).Milliseconds()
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

// States returns the metrics of the lakes that this node owns.
func (h *Host) States() (states []observe.LakeState) {
	view := h.o.Meta.View()
	for _, o := range h.owners.Workers() {
		s, _ := lakestate.Get(view, o.id) // its rounds fail with the error
		failing := o.failure() != nil || h.catalogError(view, o.id) != ""
		o.mu.Lock()
		if o.freshness > 0 {
			states = append(states, observe.LakeState{
				Table: o.name, Lag: max(h.o.Now().Sub(o.complete), 0), Freshness: o.freshness, Files: s.Files, Bytes: s.Bytes, Commits: o.commits,
				Failing: failing,
			})
		}
		o.mu.Unlock()
	}
	return states
}
