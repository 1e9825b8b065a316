package rebuild

import (
	"math/rand/v2"
	"time"

	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Retire returns a change that frees the name of a table which is not being rebuilt, as the swap of a rebuild does. Running queries
// can still read the table, which is dropped after keepOld. The caller must add to the change that another table takes the name,
// with the returned ancestry.
func (s *Service) Retire(old *tablecatalog.Table, keepOld time.Duration) (*tablecatalog.Change, tablecatalog.Ancestry) {
	nowMs := s.o.Now().UnixMilli()
	r := &record{
		Table: old.ID, Name: old.Name, State: protocol.RebuildDone, Source: rand.Uint64(),
		StartedMs: nowMs, KeepOldMs: keepOld.Milliseconds(), ExpiresMs: nowMs + keepOld.Milliseconds(),
		Notes: []string{"Another table has replaced this one; no rows were copied."},
	}
	if stopped, err := loadRecord(s.o.Meta.View(), old.ID); err == nil {
		r.Version = stopped.Version
	}
	change := r.edited(func(*record) {})
	change.Set(old, r.oldName(), old.Retirement())
	return change, s.o.Catalog.Succeed(old, protocol.Predecessor{SwappedMs: nowMs})
}
