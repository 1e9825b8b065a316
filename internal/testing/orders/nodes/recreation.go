package nodes

import (
	"bytes"
	"context"
	"errors"
	"path"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/vfs"
)

// deletedTopic is the topic of [DeleteTopic].
type deletedTopic struct {
	*history
	id meta.TopicID
	// lastRequest is closed when the administrator's latest request has ended.
	lastRequest chan struct{}
}

// MoveBehindLink moves a replica out of the data directory, and leaves a symbolic link. The node must not run.
func MoveBehindLink(node int32, topic string) Action {
	return action(func(c *cluster) bool {
		const other = "other"
		disk, place := c.disk(node), c.history(topic).dir()
		target := path.Join(other, path.Base(place))
		return errors.Join(
			vfs.EnsureDir(disk, other), disk.Rename(place, target), disk.Symlink("/"+target, place), disk.SyncDir(other), disk.SyncDir(path.Dir(place)),
		) == nil
	}, "moves %s behind a link on %d", topic, node)
}

// DeleteTopic repeats its request until a [Deletable] topic is gone. In the end, no disk may have its records. A scene may do that once.
func DeleteTopic(topic string) Action {
	return action(func(c *cluster) bool {
		h := c.history(topic)
		c.update(func() {
			t, _ := c.view.Topic(topic)
			c.deleted = &deletedTopic{history: h, id: t.ID}
			c.histories = slices.DeleteFunc(slices.Clone(c.histories), func(other *history) bool { return other == h })
		})
		request := &kmsg.DeleteTopicsRequest{Version: 6, TimeoutMillis: int32(requestTimeout.Milliseconds())}
		request.Topics = []kmsg.DeleteTopicsRequestTopic{{TopicID: c.deleted.id}}
		return c.insist(request, c.isDeletedLocked)
	}, "deletes the topic %s", topic)
}

func (c *cluster) isDeletedLocked() bool {
	_, exists := c.view.TopicByID(c.deleted.id)
	return !exists
}

// CreateAgain repeats its request until a topic with the settings of the one of [DeleteTopic] exists.
func CreateAgain(name string) Action {
	return action(func(c *cluster) bool {
		topic := c.deleted.Topic
		topic.Name = name
		h := newHistory(topic)
		h.formerID = &c.deleted.id
		c.update(func() {
			c.histories = append(c.histories, h)
			c.scene.Topics = append(slices.Clone(c.scene.Topics), topic)
		})
		request := creationOf(topic)
		created := &request.Topics[0]
		created.ReplicaAssignment = nil // which cannot name a node that is down
		created.NumPartitions, created.ReplicationFactor = 1, int16(len(topic.Replicas))
		return c.insist(request, func() bool {
			_, exists := c.view.Topic(name)
			return exists && c.isDeletedLocked()
		})
	}, "creates the topic again as %s", name)
}

// insist sends a request beside the following steps, until it has had its effect. It reports whether that came at once.
// It first waits for the earlier request, which may be delayed under the mutex of the topic's name.
func (c *cluster) insist(request kmsg.Request, isDoneLocked func() bool) bool {
	earlier, ended := c.deleted.lastRequest, make(chan struct{})
	c.deleted.lastRequest = ended
	c.background(func() {
		defer close(ended)
		if earlier != nil {
			<-earlier
		}
		isDone := c.retry(recoveryTime, func() bool {
			_, _ = c.at(3).Request(c.life, request) // the metadata shows the effect
			return locked(c, isDoneLocked)
		})
		if !isDone {
			c.failf("%s has no effect", kmsg.NameForKey(request.Key()))
		}
	})
	return c.awaitFor(requestPatience, isDoneLocked)
}

// checkNotFormer fails while a node takes a topic's name for that of the deleted one. The scene's requests have no topic ids.
func (cl client) checkNotFormer(ctx context.Context, h *history) error {
	if h.formerID == nil {
		return nil
	}
	response, err := (&kmsg.MetadataRequest{Version: 12, Topics: []kmsg.MetadataRequestTopic{{Topic: &h.Name}}}).RequestWith(ctx, cl)
	if err != nil {
		return err
	}
	if response.Topics[0].TopicID == *h.formerID {
		return kerr.UnknownTopicID
	}
	return kerr.ErrorForCode(response.Topics[0].ErrorCode)
}

// checkRemoved waits until no segment on any disk has a record of the deleted topic, inside the data directory or not.
func (c *cluster) checkRemoved() {
	records := locked(c, c.deleted.inOrder)
	for _, m := range c.machines {
		disk := c.disk(m.id)
		hasRecord := func(file string) bool {
			if path.Ext(file) != ".log" {
				return false
			}
			data, _ := vfs.ReadFile(disk, file) // it may just have been removed
			return slices.ContainsFunc(records, func(r record) bool { return bytes.Contains(data, []byte(r.value)) })
		}
		if !c.retry(recoveryTime, func() bool { return !slices.ContainsFunc(filesBelow(disk, "/"), hasRecord) }) {
			c.failf("node %d keeps records of the deleted topic %s in one of %v", m.id, c.deleted.Name, filesBelow(disk, "/"))
		}
	}
}
