package tablethost

import "github.com/tidemark-io/tidemark/internal/meta"

// ForgetSnapshots returns the commands that make primary-key buckets replay their changelogs, where those are whole. It is for
// metadata that is older than the object store, whose snapshots may have been deleted since.
func ForgetSnapshots(view *meta.State) (commands []meta.Command) {
	for s := range view.Streams() {
		id, isBucket := view.BucketOf(s.ID)
		if _, keyed := view.Get(manifestKey(id)); isBucket && keyed && s.Start == 0 {
			commands = append(commands, meta.DeleteKv{Key: manifestKey(id)})
		}
	}
	return commands
}
