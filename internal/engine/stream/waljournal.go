package stream

import "github.com/tidemark-io/tidemark/internal/engine/stream/format"

// windowsPerUpload bounds a journal, and what a takeover has to read of it. A writer of single rows fills so many windows in a second,
// long before its rows are large or old enough for an upload.
const windowsPerUpload = 4096

// mayJournal reports whether the WAL may begin a journal now. A process of an earlier release would put its fence without a seal. It
// can have begun a takeover only before journals were admitted, and the later view then shows another epoch.
func (e *Engine) mayJournal() bool {
	if !e.options.MayJournal() {
		return false
	}
	state, _ := e.options.Catalog.View().Node(e.node.ID)
	return state.Epoch == e.node.Epoch
}

// boundJournal is called for each window that is stored.
func (e *Engine) boundJournal(window int64) {
	if window%(windowsPerUpload*format.Window) == 0 && e.wal.IsJournaled() {
		e.cache.Seal()
	}
}
