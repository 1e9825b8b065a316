package capture

import (
	"context"

	"github.com/tidemark-io/tidemark/internal/capture/pgsource"
	"github.com/tidemark-io/tidemark/internal/capture/pgvalue"
)

// A new label of an enum changes no row. But the catalog does not show whether it had another name at first, under which the stream may
// have sent it. So the labels that the stream has sent are compared with the next result of the catalog.

// sentLabels has, by column and label, the oldest transaction that has sent it since the last check of the catalog.
type sentLabels map[int16]map[string]uint32

func (t *table) noteLabels(r *mapping, values []pgsource.Value, xid uint32) {
	for _, enum := range r.enums {
		text := values[r.positions[enum.field]].Text
		number := r.layout.columns[enum.field].Number
		switch {
		case text == nil:
		case enum.isArray:
			for label := range pgvalue.Elements(text) {
				t.noteLabel(number, label, xid)
			}
		default:
			t.noteLabel(number, text, xid)
		}
	}
}

func (t *table) noteLabel(column int16, label []byte, xid uint32) {
	if oldest, isKnown := t.labels[column][string(label)]; isKnown && int32(xid-oldest) >= 0 {
		return
	}
	if t.labels == nil {
		t.labels = sentLabels{}
	}
	if t.labels[column] == nil {
		t.labels[column] = map[string]uint32{}
	}
	t.labels[column][string(label)] = xid
}

// checkLabels must directly follow a check of the catalog.
func (s *session) checkLabels(ctx context.Context) error {
	var now *pgsource.Snapshot
	for _, t := range s.tables {
		sent := t.labels
		t.labels = nil
		if sent == nil || t.target == nil {
			continue
		}
		if now == nil {
			snapshot, err := s.control.Snapshot(ctx)
			if err != nil {
				return err
			}
			now = &snapshot
		}
		if sent.hasRenamed(t.Shape, *now) {
			t.repairSome("a label of an enum was renamed", allPasses()...)
			s.readTimer.Reset(0)
		}
	}
	return nil
}

// hasRenamed reports whether a label is gone, or got its name after it was sent.
func (l sentLabels) hasRenamed(s *shape, now pgsource.Snapshot) bool {
	for number, labels := range l {
		c, _ := s.column(number)
		if c.Labels == nil {
			continue
		}
		for label, sentBy := range labels {
			namedBy, exists := c.Labels[label]
			if !exists || (int32(namedBy-sentBy) > 0 && now.Sees(namedBy)) {
				return true
			}
		}
	}
	return false
}
