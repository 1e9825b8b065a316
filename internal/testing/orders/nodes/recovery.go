package nodes

import (
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/placement/regression"
	"github.com/tidemark-io/tidemark/vfs/memfs"
)

// Recover gives all nodes empty disks, and marks the metadata as the command `recover` does. No node may run. The records are given
// up, and the syncs of a node's position in the metadata have faults from now on.
func Recover() Action {
	return action(func(c *cluster) bool {
		c.update(func() {
			c.isRecovered = true
			for _, h := range c.histories {
				clear(h.fixed)
			}
			for _, m := range c.machines {
				m.disk = memfs.New()
			}
		})
		if err := c.markMetadata(); err != nil {
			c.failf("the metadata cannot be marked: %v", err)
		}
		return true
	}, "recovers the cluster without its disks")
}

// markMetadata appends an entry with the effect of [regression.Mark].
func (c *cluster) markMetadata() error {
	tool := &process{machine: c.machine(1), life: c.life, serving: c.life}
	log, err := meta.Open(c.life, &session{Backend: c.metadata.Join(), process: tool}, meta.Options{})
	if err != nil {
		return err
	}
	defer func() { _ = log.Close() }()
	marked, err := regression.Mark(log.View())
	if err != nil {
		return err
	}
	var commands []meta.Command
	for key := range log.View().List("cluster/") {
		commands = append(commands, meta.DeleteKv{Key: key})
	}
	for key, stored := range marked.List("cluster/") {
		commands = append(commands, meta.PutKv{Key: key, Value: stored.Value})
	}
	_, err = log.Propose(c.life, commands...)
	return err
}
