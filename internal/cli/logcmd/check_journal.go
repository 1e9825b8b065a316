package logcmd

import (
	"fmt"

	"github.com/tidemark-io/tidemark/internal/cli/inspect"
	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/internal/node/offline"
)

// journals reports the journals of a data directory. left says what a start could not restore from them.
func (k *checkRun) journals(data *offline.StoppedDir, left []string) {
	for i, found := range data.Journals() {
		result := inspect.NewSharedFile(found.File)
		result.Journal = []inspect.JournaledRecords{}
		for _, h := range found.Held {
			result.Bytes += h.Bytes
			result.Journal = append(result.Journal, inspect.JournaledRecords{
				Dir: h.Dir, TopicID: h.TopicID, Index: h.Index, Segment: h.Segment, First: h.First, Next: h.Next, Bytes: h.Bytes,
			})
		}
		last := i+1 == len(data.Journals())
		switch {
		case data.StoppedCleanly():
			result.Notes = append(result.Notes, "the last stop was clean: the logs have all of it, and a start removes it")
		case found.Problem != nil:
			result.Problems = append(result.Problems, fmt.Sprintf("%v; a start restores what precedes the damage. Records acknowledged "+
				"just before the stop may be lost", found.Problem))
		case found.Waits:
			result.Problems = append(result.Problems, "a full or failing disk kept it from being replayed, and its partitions are offline until "+
				"it is: free some space if there is none, and start the server")
		}
		if found.Failed && !data.StoppedCleanly() {
			result.Notes = append(result.Notes, "its partitions failed while the server ran, and nothing else may have these records; a start restores them")
		}
		if last && !data.StoppedCleanly() {
			result.Problems = append(result.Problems, left...)
			files, bytes := data.PutBack()
			if files == 0 {
				result.Notes = append(result.Notes, "the logs have everything in it that can be restored")
			} else {
				result.Notes = append(result.Notes, fmt.Sprintf("the logs lack %s of it, in %s; a start restores that, and the offsets "+
					"shown here include it", render.Size(bytes), render.Plural(files, "segment")))
			}
		}
		k.add(result)
	}
	for _, name := range data.LeftJournals() {
		fmt.Fprintf(k.told, "%s: kept because part of it could not be restored; nothing reads it any more\n", name)
	}
}
