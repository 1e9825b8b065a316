package capture

import (
	"context"
	"strings"

	"github.com/tidemark-io/tidemark/internal/job/capture/pgsource"
	"github.com/tidemark-io/tidemark/internal/meta"
)

// A new label of an enum changes no row. But the catalog does not show whether it had another name at first, under which the stream may
// have sent it. So the labels that the stream has sent are compared with the next result of the catalog.

// sentLabels has, by enum and label, the oldest transaction that has sent it since the last check of the catalog.
type sentLabels map[uint32]map[string]uint32

// noteLabels reports whether a label is new to the capture. SQL cannot order that one until the catalog is checked.
func (t *table) noteLabels(r *mapping, values []pgsource.Value, xid uint32) (hasNew bool) {
	for _, f := range r.enums {
		f.enums.VisitLabels(values[r.positions[f.field]].Text, func(enum uint32, label []byte) {
			_, isKnown := t.Shape.Source.Labels[enum][string(label)]
			hasNew = hasNew || !isKnown
			t.noteLabel(enum, label, xid)
		})
	}
	return hasNew
}

// maxLabelBytes bounds the labels in the record of one table.
const maxLabelBytes = 32 << 10

// limitLabels leaves out the labels that are not to be saved: the longer lists, and all while a node of release 0.11.0 may take the capture over.
func limitLabels(catalog *pgsource.Catalog, level meta.Level) {
	for _, source := range catalog.Tables {
		left := maxLabelBytes
		for i, c := range source.Columns {
			size := len(strings.Join(c.Labels, `","`))
			if size > left || level < meta.LevelRelease0120 {
				source.Columns[i].Labels = nil
				source.Columns[i].HasTooManyLabels = level >= meta.LevelRelease0120
				continue
			}
			left -= size
		}
	}
}

func (t *table) noteLabel(enum uint32, label []byte, xid uint32) {
	if oldest, isKnown := t.labels[enum][string(label)]; isKnown && int32(xid-oldest) >= 0 {
		return
	}
	if t.labels == nil {
		t.labels = sentLabels{}
	}
	if t.labels[enum] == nil {
		t.labels[enum] = map[string]uint32{}
	}
	t.labels[enum][string(label)] = xid
}

// checkLabels must directly follow a check of the catalog.
func (w *catalogWatcher) checkLabels(ctx context.Context) error {
	for _, t := range w.tables.byName {
		if t.labels == nil {
			continue
		}
		now, err := w.conns.control.Snapshot(ctx)
		if err == nil {
			w.tables.repairRenamedLabels(now.Sees)
		}
		return err
	}
	return nil
}

func (s *tableSet) repairRenamedLabels(isVisible func(xid uint32) bool) {
	for _, t := range s.byName {
		if t.target != nil && t.labels.hasRenamed(t.Shape.Source, isVisible) {
			t.repairSome("a label of an enum was renamed", allPasses()...)
			s.timers.readAfter(0)
		}
		t.labels = nil
	}
}

// hasRenamed reports whether a label is gone, or got its name after it was sent.
func (l sentLabels) hasRenamed(source *pgsource.Table, isVisible func(xid uint32) bool) bool {
	for enum, labels := range l {
		known, isUsed := source.Labels[enum]
		if !isUsed {
			continue
		}
		for label, sentBy := range labels {
			namedBy, exists := known[label]
			if !exists || (int32(namedBy-sentBy) > 0 && isVisible(namedBy)) {
				return true
			}
		}
	}
	return false
}
