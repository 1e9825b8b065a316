package node

import "github.com/tidemark-io/tidemark/internal/base/memwatch"

// watchMemory makes the log and readiness say when the process does not fit its memory limit.
func (n *baseStage) watchMemory() {
	var watcher memwatch.Watcher
	n.status.warn(watcher.Warnings)
	n.env.Go(func() { watcher.Run(n.env.Life, memwatch.Sample, n.log) })
}
