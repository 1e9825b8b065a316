package tablecatalog

import (
	"strconv"
	"strings"

	"github.com/tidemark-io/tidemark/internal/meta"
)

// Changed returns the tables that were created, changed or dropped since an earlier state, also in their options. If earlier is nil,
// those are all.
func Changed(earlier, view *meta.State) map[meta.TableID]bool {
	changed := WithChangedKey(earlier, view, optionsPrefix)
	for id := range view.ChangedTables(earlier) {
		changed[id] = true
	}
	return changed
}

// WithChangedKey returns the tables with a key that has changed since an earlier state, among the keys that consist of a prefix and a
// table's id.
func WithChangedKey(earlier, view *meta.State, prefix string) map[meta.TableID]bool {
	changed := map[meta.TableID]bool{}
	for key := range view.ChangedKeys(earlier, prefix) {
		id, err := strconv.ParseUint(strings.TrimPrefix(key, prefix), 10, 64)
		if err == nil {
			changed[meta.TableID(id)] = true
		}
	}
	return changed
}
