package tableservice

import (
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
)

// scanGap is how long a query may take between the scans of two buckets, and still count as reading an old table.
const scanGap = 10 * time.Second

// isDiscarded reports whether a name belongs to a table with [tablecatalog.Lifecycle.IsDiscarded].
func (s *Access) isDiscarded(name string) bool {
	if !strings.Contains(name, "__old_") { // so that a listing decodes few tables
		return false
	}
	t, err := s.catalog.Table(name)
	return err == nil && t.Lifecycle.IsDiscarded
}

func (s *Access) checkNotDiscarded(name string) error {
	if s.isDiscarded(name) {
		return Errorf(NotFound, "table %q does not exist any more; only the old table of the latest statement is kept", name)
	}
	return nil
}

// scannedTables knows which tables the queries on a node are reading. The zero value is ready for concurrent use.
type scannedTables struct {
	mu      sync.Mutex
	running map[meta.TableID]int
	// ended has, for retired tables, when a scan last ended.
	ended map[meta.TableID]time.Time
}

// noteScan counts a scan of a table until end is called.
func (s *Scans) noteScan(id meta.TableID) (end func()) {
	st := &s.scanned
	st.mu.Lock()
	defer st.mu.Unlock()
	if st.running == nil {
		st.running = map[meta.TableID]int{}
		st.ended = map[meta.TableID]time.Time{}
	}
	st.running[id]++
	return func() {
		t, err := s.catalog.ByID(id)
		st.end(id, err == nil && t.Lifecycle.Phase == tablecatalog.Retired)
	}
}

func (st *scannedTables) end(id meta.TableID, isRetired bool) {
	st.mu.Lock()
	defer st.mu.Unlock()
	st.running[id]--
	if st.running[id] == 0 {
		delete(st.running, id)
	}
	if isRetired {
		maps.DeleteFunc(st.ended, func(_ meta.TableID, at time.Time) bool { return time.Since(at) >= scanGap })
		st.ended[id] = time.Now()
	}
}

// IsReading reports whether a query on this node is reading a retired table. It checks no rights.
func (s *Scans) IsReading(id meta.TableID) bool {
	st := &s.scanned
	st.mu.Lock()
	defer st.mu.Unlock()
	at, hasEnded := st.ended[id]
	return st.running[id] > 0 || (hasEnded && time.Since(at) < scanGap)
}
