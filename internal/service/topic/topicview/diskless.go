package topicview

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/meta"
)

// disklessPrefix and a node's id are a key that exists while the node's last start was without a durable disk. Every node goes by
// these keys, so one that was started without the setting cannot put a topic on the others' disks.
const disklessPrefix = "cluster/diskless/"

func disklessKey(node int32) string { return disklessPrefix + strconv.Itoa(int(node)) }

// DeclareDiskless returns the commands that record whether a starting node has a durable disk. There are none if that is known.
func DeclareDiskless(view *meta.State, node int32, diskless bool) []meta.Command {
	switch _, declared := view.Get(disklessKey(node)); {
	case declared == diskless:
		return nil
	case diskless:
		return []meta.Command{meta.PutKv{Key: disklessKey(node), Value: []byte("true")}}
	}
	return []meta.Command{meta.DeleteKv{Key: disklessKey(node)}}
}

// CheckDiskTopicAllowed returns a [*topicconfig.InvalidError] if this node, or a registered one, has no durable disk.
func (c *Catalog) CheckDiskTopicAllowed(view *meta.State, name string, overrides map[string]string) error {
	for key := range view.List(disklessPrefix) {
		id, _ := strconv.ParseInt(strings.TrimPrefix(key, disklessPrefix), 10, 32) // written by DeclareDiskless
		if _, registered := view.Broker(int32(id)); registered || int32(id) == c.node {
			return c.refuseDisk(int32(id), name, overrides)
		}
	}
	return nil
}

func (c *Catalog) refuseDisk(disklessNode int32, name string, overrides map[string]string) error {
	setting, value, remedy := topicconfig.StorageName, string(topicconfig.StorageDisk), "use "+topicconfig.StorageName+"=object"
	if config, err := c.Resolve(name, overrides); err == nil && config.RemoteStorageEnable {
		setting, value, remedy = tieringName, "true", "leave it out, since an object topic has all its records in the object store"
	}
	return &topicconfig.InvalidError{Violations: []error{&topicconfig.ValueError{
		Name: setting, Value: value, Reason: fmt.Sprintf("it needs disks, and node %d runs with --diskless: %s", disklessNode, remedy),
	}}}
}

// CheckNoDiskTopics returns an error that names the topics on disk, if there are any.
func CheckNoDiskTopics(view *meta.State) error {
	const shown = 10
	var names []string
	for t := range view.Topics() {
		if storage, _ := t.Config(topicconfig.StorageName); topicconfig.Storage(storage).OnDisk() {
			names = append(names, t.Name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	list := strings.Join(names[:min(len(names), shown)], ", ")
	if len(names) > shown {
		list += fmt.Sprintf(" and %d more", len(names)-shown)
	}
	return fmt.Errorf("diskless is set, but the cluster has topics on disk: %s. Start without it, "+
		"and run 'tidemark topic move TOPIC --to object' for each of them first", list)
}
