package nodes

import (
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/placement/regression"
	"github.com/tidemark-io/tidemark/vfs"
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
				m.replaceDiskLocked()
			}
		})
		if err := c.markMetadata(); err != nil {
			c.failf("the metadata cannot be marked: %v", err)
		}
		return true
	}, "recovers the cluster without its disks")
}

// RestoreMetadata makes the metadata older than all disks, as a snapshot of etcd does, with a retention that would delete all records
// of a topic. No node may run. Starts have faults from now on. The retention is by size, since none by age runs before the clocks agree.
func RestoreMetadata(topic string) Action {
	return action(func(c *cluster) bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.isRecovered = true
		t, _ := c.view.Topic(topic)
		commands := []meta.Command{meta.SetTopicConfigs{ID: t.ID, ExpectedVersion: t.ConfigVersion, Configs: map[string]string{"retention.bytes": "0"}}}
		for _, m := range c.machines {
			commands = append(commands, regression.SetPosition(m.id, 1), regression.Confirm(m.id, 1))
		}
		return c.appendLocked(commands...)
	}, "restores metadata in which %s has a short retention", topic)
}

// LoseOffsets removes the replica of [Offsets] from a node that does not run. Its next start reports that once its other logs are open.
func LoseOffsets(node int32) Action {
	return action(func(c *cluster) bool {
		return vfs.RemoveAll(c.disk(node), newHistory(Topic{Name: Offsets}).dir()) == nil
	}, "removes the offsets from the disk of %d", node)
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
