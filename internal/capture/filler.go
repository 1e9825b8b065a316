package capture

import (
	"github.com/tidemark-io/tidemark/internal/placement/jobrecord"
	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
)

// FillerOf returns the name of the capture that fills a table, or "". It checks no rights.
func (s *Service) FillerOf(stored *tablecatalog.Table) (string, error) {
	definitions, err := s.definitions()
	if err != nil {
		return "", err
	}
	for _, d := range definitions {
		var t tableState
		if _, err := jobrecord.Read(s.o.Meta.View(), tablesPrefix(d.Name)+stored.Name, &t); err != nil {
			return "", err
		}
		if !t.IsRemoved && (t.live().TableID == stored.ID || t.TableID == stored.ID) { // the second just after the swap of a rebuild
			return d.Name, nil
		}
	}
	return "", nil
}
