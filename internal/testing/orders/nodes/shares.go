package nodes

import (
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/engine/group/sharepartition"
)

const shareGroup = "workers"

// JoinShareGroup creates a share group, which starts at the end of a topic. The scene needs the topic [Offsets].
func JoinShareGroup(topic string) Action {
	return action(func(c *cluster) bool {
		request := &kmsg.ShareGroupHeartbeatRequest{Version: 1, GroupID: shareGroup, MemberID: "m", SubscribedTopicNames: []string{topic}}
		response, err := request.RequestWith(c.life, c.at(c.leader(Offsets)))
		return err == nil && response.ErrorCode == 0
	}, "joins a share group of %s", topic)
}

// Accept fetches records of the share group from a node, and accepts them. No record may come that was accepted before.
// A fetch that the node holds back goes on beside the following steps, so that its late answer is checked too.
func Accept(topic string, node int32) Action {
	return action(func(c *cluster) bool {
		var hasEnded, hasAccepted bool
		c.background(func() {
			isConfirmed := c.at(node).accept(topic)
			c.update(func() { hasEnded, hasAccepted = true, isConfirmed })
		})
		c.awaitFor(failoverPatience, func() bool { return hasEnded })
		return locked(c, func() bool { return hasAccepted })
	}, "accepts records of %s at %d", topic, node)
}

// accept reports whether it got records, and their acceptance was confirmed.
func (cl client) accept(topic string) bool {
	c := cl.cluster
	accepted := locked(c, func() map[int64]bool { return maps.Clone(c.accepted) })
	fetched := cl.shareFetch(topic, nil)
	if fetched == nil || len(fetched.AcquiredRecords) == 0 {
		return false
	}
	c.update(func() { c.noteDeliveriesLocked(fetched) })
	r := fetched.AcquiredRecords[0]
	for offset := r.FirstOffset; offset <= r.LastOffset; offset++ {
		if accepted[offset] {
			c.failf("node %d delivers offset %d of %s, although its acceptance was confirmed", cl.node, offset, topic)
		}
	}
	ack := acknowledgement{FirstOffset: r.FirstOffset, LastOffset: r.LastOffset, AcknowledgeTypes: []int8{sharepartition.Accept}}
	answer := cl.shareFetch(topic, []acknowledgement{ack})
	if answer == nil || answer.AcknowledgeErrorCode != 0 {
		return false
	}
	c.update(func() {
		for offset := r.FirstOffset; offset <= r.LastOffset; offset++ {
			c.accepted[offset] = true
		}
	})
	return true
}

func (c *cluster) noteDeliveriesLocked(fetched *kmsg.ShareFetchResponseTopicPartition) {
	if c.delivered == nil {
		return
	}
	for _, r := range fetched.AcquiredRecords {
		for offset := r.FirstOffset; offset <= r.LastOffset; offset++ {
			c.delivered[offset] = true
		}
	}
}

// checkShareGroupRewound fetches as a member does, once the topic has new records at the lost offsets.
func (c *cluster) checkShareGroupRewound(topic string) {
	if locked(c, func() bool { return c.delivered == nil }) {
		return
	}
	var skipped []record
	c.retry(2*recoveryTime, func() bool { // the lock of a lost answer runs out meanwhile
		c.at(c.leader(topic)).accept(topic)
		c.update(func() {
			skipped = slices.DeleteFunc(c.history(topic).inOrder(), func(r record) bool { return c.delivered[r.offset] })
		})
		return len(skipped) == 0
	})
	if len(skipped) > 0 {
		c.failf("the share group skips %v of %s", skipped, topic)
	}
}

type acknowledgement = kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch

// shareFetch acknowledges records, or else acquires some. It returns nil if the session has failed, and the next call opens another.
func (cl client) shareFetch(topic string, acks []acknowledgement) *kmsg.ShareFetchResponseTopicPartition {
	c := cl.cluster
	request := &kmsg.ShareFetchRequest{Version: 1, GroupID: new(shareGroup), MemberID: new(fmt.Sprint("at-", cl.node)), MaxBytes: 1 << 20}
	if acks == nil {
		request.MaxRecords = 100
		request.MaxWaitMillis = int32(requestPatience.Milliseconds())
	}
	c.update(func() {
		t, _ := c.view.Topic(topic)
		request.Topics = []kmsg.ShareFetchRequestTopic{{TopicID: t.ID, Partitions: []kmsg.ShareFetchRequestTopicPartition{{AcknowledgementBatches: acks}}}}
		request.ShareSessionEpoch = c.shareEpochs[cl.node]
		delete(c.shareEpochs, cl.node)
	})
	response, err := request.RequestWith(c.life, cl)
	if err != nil || response.ErrorCode != 0 {
		return nil
	}
	c.update(func() { c.shareEpochs[cl.node] = request.ShareSessionEpoch + 1 })
	return &response.Topics[0].Partitions[0]
}
