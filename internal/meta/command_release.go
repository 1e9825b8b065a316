package meta

import "github.com/tidemark-io/tidemark/internal/engine/stream/catalog"

// ReleasePrepared ends the reservation of objects now, as [ExpirePrepared] would later: they can no longer be committed, and are marked
// destroyed. Ids that are not reserved are ignored. It needs [LevelRebuild]. Result: how many were reserved in Count.
type ReleasePrepared struct{ Objects []catalog.ObjectID }

// Type returns 25.
func (ReleasePrepared) Type() uint8 { return numReleasePrepared }

func (c ReleasePrepared) encode(w *writer) { w.objects(c.Objects) }

func (c ReleasePrepared) apply(t *transition) Result {
	var released uint64
	for _, id := range c.Objects {
		if t.next.IsPrepared(id) {
			t.destroy(id, catalog.Delete)
			released++
		}
	}
	return Result{Count: released}
}
