package capture

import (
	"github.com/tidemark-io/tidemark/internal/format/postgres/pgvalue"
	"github.com/tidemark-io/tidemark/internal/format/table/texttype"
)

// textTypes returns the columns that are stored as text, and do not compare as text in the source. s may be nil.
func (s *shape) textTypes() texttype.Columns {
	if s == nil {
		return nil
	}
	types := texttype.Columns{}
	for _, c := range s.Source.Columns {
		stored, isCaptured := s.Stored[c.Number]
		if !isCaptured || stored.Kind != pgvalue.Text {
			continue
		}
		name := c.TypeName
		if c.Type.Delimiter != stored.Delimiter { // the whole array is one text
			name += "[]"
		}
		t, differs := texttype.Of(name, c.Collation)
		if !differs {
			continue
		}
		t = t.WithLabels(c.Labels)
		t.MayGrow = t.Labels != nil
		if c.HasTooManyLabels && name == texttype.Enum {
			t = t.WithTooManyLabels()
		}
		types[c.Name] = t
	}
	return types
}
