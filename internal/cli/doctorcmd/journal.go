package doctorcmd

import (
	"context"
	"errors"
	"strings"

	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/internal/node/offline"
	"github.com/tidemark-io/tidemark/vfs"
)

var journalInUse = Okay("journal", "in use by a server")

// examineJournal checks the journals of a data directory that no server is using. A running server watches its own
// journal.
func examineJournal(ctx context.Context, dataDir string) []Finding {
	const check = "journal"
	if !offline.IsDataDir(dataDir) {
		return nil
	}
	var left []string
	data, err := offline.TakeStopped(ctx, dataDir, false, func(file, reason string) { left = append(left, file+": "+reason) })
	switch {
	case errors.Is(err, vfs.ErrLocked):
		return []Finding{journalInUse}
	case err != nil:
		return []Finding{fail(check, "%v", err)}
	}
	var found []Finding
	partitions := 0
	for _, j := range data.Journals() {
		partitions += len(j.Held)
		switch {
		case data.StoppedCleanly():
		case j.Problem != nil:
			found = append(found, fail(check, "%v; a start restores what precedes the damage", j.Problem))
		case j.Waits:
			found = append(found, fail(check, "%s waits for its partitions' files: free some space if there is none, and start the server", j.File))
		}
	}
	if len(left) > 0 && !data.StoppedCleanly() {
		found = append(found, fail(check, "a start does not restore all of it: %s", strings.Join(left, "; ")))
	}
	if err := data.Close(); err != nil {
		found = append(found, fail(check, "%v", err))
	}
	if names := data.LeftJournals(); len(names) > 0 {
		found = append(found, warn(check, "%s: part of it could not be restored, and nothing reads it any more. Remove it once nobody needs it",
			strings.Join(names, ", ")))
	}
	if len(found) > 0 {
		return found
	}
	if files, bytes := data.PutBack(); files > 0 {
		return []Finding{Okay(check, "the next start restores %s that %s lost", render.Size(bytes), render.Plural(files, "segment"))}
	}
	if partitions > 0 {
		return []Finding{Okay(check, "the logs have everything that it holds")}
	}
	return []Finding{Okay(check, "none, or empty")}
}
