package nodes

import (
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/moveapi"
	"github.com/tidemark-io/tidemark/internal/meta/movestate"
	"github.com/tidemark-io/tidemark/internal/testing/orders"
	"github.com/tidemark-io/tidemark/vfs/memfs"
)

// An action waits this long for its effect. If a fault holds that up, the next step begins beside it.
const (
	requestPatience  = 50 * time.Millisecond
	failoverPatience = time.Second
)

// segmentTime is the segment.ms of compacted topics. A record with a later timestamp seals a segment, so no time has to pass.
const segmentTime = time.Minute

// Action is one thing that happens in a scene. Without faults it must succeed.
type Action struct {
	title       string
	run         func(*cluster) (hasSucceeded bool)
	mayFail     bool
	hasNoFaults bool
}

func action(run func(*cluster) bool, format string, args ...any) Action {
	return Action{title: fmt.Sprintf(format, args...), run: run}
}

// Attempt is an action that need not succeed.
func Attempt(a Action) Action {
	a.mayFail = true
	return a
}

// WithoutFaults is an action whose own requests have no faults, which keeps a scene small.
func WithoutFaults(a Action) Action {
	a.hasNoFaults = true
	return a
}

// Sequence makes one step of several actions.
func Sequence(actions ...Action) Action {
	var titles []string
	for _, a := range actions {
		titles = append(titles, a.title)
	}
	return action(func(c *cluster) bool {
		for _, a := range actions {
			c.perform(a)
		}
		return true
	}, "%s", strings.Join(titles, ", "))
}

// Wait lets time pass.
func Wait(d time.Duration) Action {
	return action(func(c *cluster) bool {
		c.sleep(d)
		return true
	}, "waits for %s", d)
}

// changeMachines returns an action that also waits until the cluster has reacted.
func changeMachines(verb string, nodes []int32, change func(*machine)) Action {
	return action(func(c *cluster) bool {
		for _, id := range nodes {
			change(c.machine(id))
		}
		return c.awaitFor(failoverPatience, c.isSettledLocked)
	}, "%s %v", verb, nodes)
}

// Start starts the nodes that do not run.
func Start(nodes ...int32) Action { return changeMachines("starts", nodes, (*machine).switchOn) }

// Stop stops a node cleanly.
func Stop(node int32) Action { return changeMachines("stops", []int32{node}, (*machine).stop) }

// CutPower stops nodes at once. They lose what they have not synced.
func CutPower(nodes ...int32) Action {
	return changeMachines("cuts the power of", nodes, func(m *machine) { m.crash(orders.PowerCut) })
}

// Wipe restarts a node with an empty disk. A scene may do that once, since records are acknowledged with two copies.
func Wipe(node int32) Action {
	return changeMachines("wipes and restarts", []int32{node}, func(m *machine) { m.wipe(nil) })
}

// LoseOnlyReplica is [Wipe] for the only replica of a topic, whose records are given up. The group's offset must then end up at 0,
// so the scene must not commit again. A share group that has accepted records must get every new one.
func LoseOnlyReplica(node int32, topic string) Action {
	return changeMachines("loses the only replica on", []int32{node}, func(m *machine) {
		c := m.cluster
		m.crash(orders.PowerCut)
		c.update(func() {
			clear(c.history(topic).fixed)
			c.groupOffset, c.rewoundTopic = 0, topic
			if len(c.accepted) > 0 {
				c.accepted, c.delivered = map[int64]bool{}, map[int64]bool{}
			}
		})
		m.wipe(nil)
	})
}

// WipeAndFailOnce is [Wipe], but the node's first start fails after it has reported the loss and before it registers.
func WipeAndFailOnce(node int32) Action {
	return changeMachines("wipes and twice restarts", []int32{node}, func(m *machine) {
		m.wipe(func(p *process, _ *memfs.FS) { p.cannotListen = true })
	})
}

// FillDisk makes a node's disk refuse every write, until [FreeDisk] or the node's next start.
func FillDisk(node int32) Action { return setDiskFull("fills", node, true) }

// FreeDisk ends [FillDisk].
func FreeDisk(node int32) Action { return setDiskFull("frees", node, false) }

func setDiskFull(verb string, node int32, isFull bool) Action {
	return action(func(c *cluster) bool {
		if p := locked(c, func() *process { return c.machine(node).process }); p != nil {
			p.hasFullDisk.Store(isFull)
		}
		return true
	}, "%s the disk of %d", verb, node)
}

// RestartWithLateEpoch restarts a node with an epoch file as releases before 0.10.0 could leave it. The replica needs two records
// of an epoch that is not its first.
func RestartWithLateEpoch(node int32, topic string) Action {
	return action(func(c *cluster) bool {
		m := c.machine(node)
		isLate := false
		m.stop()
		c.update(func() {
			m.beforeStart = func(_ *process, disk *memfs.FS) {
				hasChanged := c.history(topic).delayEpochStart(disk)
				c.update(func() { isLate = hasChanged })
			}
			m.isOn = true
		})
		return c.awaitFor(failoverPatience, func() bool { return isLate && c.isSettledLocked() })
	}, "restarts %d with a late start of an epoch of %s", node, topic)
}

// LowerLastObjectsEpoch gives the key of the newest tiered object the epoch of the oldest, as a release before 0.10.0 could. No node may run.
func LowerLastObjectsEpoch() Action {
	return action(func(c *cluster) bool {
		store := c.store.Wrap(memfs.New())
		objects := filesBelow(store, path.Join(c.store.Config.Store, "tiered"))
		objects = slices.DeleteFunc(objects, func(name string) bool { return path.Ext(name) != ".segment" })
		if len(objects) < 2 {
			return false
		}
		const epochAt = 2 // after the first and the next offset
		last := objects[len(objects)-1]
		fields := strings.Split(path.Base(last), "_")
		fields[epochAt] = strings.Split(path.Base(objects[0]), "_")[epochAt]
		lowered := path.Join(path.Dir(last), strings.Join(fields, "_"))
		return lowered != last && store.Rename(last, lowered) == nil
	}, "lowers the epoch in the key of the last tiered object")
}

// KeepsFetching is an action that succeeds only if it closes none of the connections over which a node was fetching.
func KeepsFetching(node int32, a Action) Action {
	run := a.run
	a.run = func(c *cluster) bool {
		isClosed := func(l *link) bool { return l.open.Err() != nil }
		open := locked(c, func() []*link {
			if p := c.machine(node).process; p != nil {
				return slices.DeleteFunc(slices.Clone(p.fetchLinks), isClosed)
			}
			return nil
		})
		return run(c) && len(open) > 0 && !slices.ContainsFunc(open, isClosed)
	}
	a.title += fmt.Sprintf(", while the fetchers of %d stay connected", node)
	return a
}

// ExpectFirstRecord fails the run unless a node has a topic's first record durably, in its log or in one that it has set aside.
func ExpectFirstRecord(node int32, topic string) Action {
	return WithoutFaults(action(func(c *cluster) bool {
		first := locked(c, func() record { return c.history(topic).fixed[0] })
		if !isInAnyLog(c.disk(node).CrashClean(), first) {
			c.failf("node %d has discarded %s of %s", node, first, topic)
		}
		return true
	}, "looks for the first record of %s on %d", topic, node))
}

func createTopics() Action {
	return action(func(c *cluster) bool {
		if c.source != nil && (!c.source.start() || !c.source.createTopic()) {
			return false
		}
		response, err := creationOf(c.scene.Topics...).RequestWith(c.life, c.at(3))
		return err == nil && !slices.ContainsFunc(response.Topics, func(t kmsg.CreateTopicsResponseTopic) bool { return t.ErrorCode != 0 })
	}, "creates the topics")
}

// creationOf leaves out a mirrored topic, which its mirror creates.
func creationOf(topics ...Topic) *kmsg.CreateTopicsRequest {
	request := &kmsg.CreateTopicsRequest{Version: 4, TimeoutMillis: int32(requestTimeout.Milliseconds())}
	for _, topic := range topics {
		if topic.IsMirrored {
			continue
		}
		t := kmsg.CreateTopicsRequestTopic{Topic: topic.Name, NumPartitions: -1, ReplicationFactor: -1}
		t.ReplicaAssignment = []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: topic.Replicas}}
		for name, value := range topic.settings() {
			t.Configs = append(t.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: &value})
		}
		if topic.CommitsAlone {
			t.Configs = append(t.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: "min.insync.replicas", Value: new("1")})
		}
		if topic.ElectsUnclean {
			t.Configs = append(t.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: "unclean.leader.election.enable", Value: new("true")})
		}
		request.Topics = append(request.Topics, t)
	}
	return request
}

func (t Topic) settings() map[string]string {
	millis := func(d time.Duration) string { return strconv.FormatInt(d.Milliseconds(), 10) }
	switch t.Kind {
	case Compacted:
		return map[string]string{
			"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0", "segment.ms": millis(segmentTime), "delete.retention.ms": millis(jobInterval),
		}
	case Tiered:
		return map[string]string{"remote.storage.enable": "true", "local.retention.ms": millis(jobInterval), "retention.ms": "-1"}
	case Deletable:
		return map[string]string{"file.delete.delay.ms": millis(jobInterval)}
	case Internal:
		return map[string]string{"cleanup.policy": "compact"}
	default:
		return nil
	}
}

// Write offers each node a record with a key of its own.
func Write(topic string) Action {
	return action(func(c *cluster) bool { return c.write(topic, "", false) }, "writes to %s", topic)
}

// Put offers each node a new value of a key.
func Put(topic, key string) Action {
	return action(func(c *cluster) bool { return c.write(topic, key, false) }, "writes the key %s to %s", key, topic)
}

// Delete offers each node a tombstone. The scene must not write that key again.
func Delete(topic, key string) Action {
	return action(func(c *cluster) bool { return c.write(topic, key, true) }, "deletes the key %s from %s", key, topic)
}

func (c *cluster) write(topic, key string, isTombstone bool) bool {
	h := c.history(topic)
	return c.askAll(requestPatience, func(node client) error {
		return node.produce(h, c.newRecord(h, key, isTombstone, nil), batch.BuilderOptions{})
	})
}

// fillerKey is the key of the records that seal a segment.
const fillerKey = "filler"

// Compact seals the segments of a compacted topic, and gives the cleaner time for a pass and for delete.retention.ms.
func Compact(topic string) Action {
	return action(func(c *cluster) bool {
		c.update(func() { c.ahead += 2 * segmentTime })
		hasWritten := c.write(topic, fillerKey, false)
		c.sleep(2 * jobInterval)
		return hasWritten
	}, "lets %s be compacted", topic)
}

// DeleteRecords asks each node to delete the records below an offset.
func DeleteRecords(topic string, below int64) Action {
	return action(func(c *cluster) bool {
		h := c.history(topic)
		c.update(func() { h.mayBeDeleted = max(h.mayBeDeleted, below) })
		return c.askAll(requestPatience, func(node client) error {
			request := &kmsg.DeleteRecordsRequest{Version: 1, TimeoutMillis: int32(requestTimeout.Milliseconds())}
			request.Topics = []kmsg.DeleteRecordsRequestTopic{{Topic: topic, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: below}}}}
			response, err := request.RequestWith(c.life, node)
			if err != nil {
				return err
			}
			if err := kerr.ErrorForCode(response.Topics[0].Partitions[0].ErrorCode); err != nil {
				return err
			}
			c.world.Logf("        node %d has deleted the records of %s below %d", node.node, topic, below)
			c.update(func() { h.deleted = max(h.deleted, below) })
			return nil
		})
	}, "deletes the records of %s below %d", topic, below)
}

// Elect makes a node the preferred replica of a topic, and asks it for an election.
func Elect(topic string, node int32) Action {
	return action(func(c *cluster) bool { return c.elect(topic, node) }, "elects %d for %s", node, topic)
}

// ElectUnclean asks a node for an unclean election, until it leads a topic.
func ElectUnclean(topic string, node int32) Action {
	return action(func(c *cluster) bool {
		return c.retry(recoveryTime, func() bool {
			request := &kmsg.ElectLeadersRequest{Version: 1, ElectionType: 1, TimeoutMillis: int32(requestTimeout.Milliseconds())}
			request.Topics = []kmsg.ElectLeadersRequestTopic{{Topic: topic, Partitions: []int32{0}}}
			c.tell(node, request)
			return c.awaitFor(requestPatience, func() bool { return c.leaderLocked(topic) == node })
		})
	}, "elects %d for %s, although it has lost records", node, topic)
}

func (c *cluster) elect(topic string, node int32) bool {
	replicas := locked(c, func() []int32 { return c.assignmentLocked(topic).Replicas })
	if !slices.Contains(replicas, node) {
		return false
	}
	if replicas[0] != node {
		others := slices.DeleteFunc(slices.Clone(replicas), func(id int32) bool { return id == node })
		c.reassign(topic, append([]int32{node}, others...))
	}
	isPreferred := func() bool { return slices.Index(c.assignmentLocked(topic).Replicas, node) == 0 }
	if !c.awaitFor(requestPatience, isPreferred) {
		return false
	}
	c.sleep(time.Millisecond) // for the node to read that
	request := &kmsg.ElectLeadersRequest{Version: 1, TimeoutMillis: int32(requestTimeout.Milliseconds())}
	request.Topics = []kmsg.ElectLeadersRequestTopic{{Topic: topic, Partitions: []int32{0}}}
	c.tell(node, request)
	return c.awaitFor(requestPatience, func() bool { return c.leaderLocked(topic) == node })
}

// tell sends an administrator's request, whose effect shows in the metadata. The answer waits for nodes that are cut off.
func (c *cluster) tell(node int32, request kmsg.Request) {
	c.background(func() { _, _ = c.at(node).Request(c.life, request) })
}

// Reassign moves a topic to other replicas. The first of them gets the request.
func Reassign(topic string, replicas ...int32) Action {
	return action(func(c *cluster) bool {
		c.reassign(topic, replicas)
		return c.awaitFor(requestPatience, func() bool { return slices.Equal(c.assignmentLocked(topic).Replicas, replicas) })
	}, "reassigns %s to %v", topic, replicas)
}

func (c *cluster) reassign(topic string, replicas []int32) {
	request := &kmsg.AlterPartitionAssignmentsRequest{TimeoutMillis: int32(requestTimeout.Milliseconds())}
	request.Topics = []kmsg.AlterPartitionAssignmentsRequestTopic{{
		Topic: topic, Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Replicas: replicas}},
	}}
	c.tell(replicas[0], request)
}

// Move begins to move a topic to the object store, and waits for the fence that stops its appends.
func Move(topic string) Action {
	return action(func(c *cluster) bool {
		c.background(func() { _, _ = moveapi.Call(c.life, c.at(3), moveapi.Request{Action: moveapi.Start, Topic: topic}) }) // the metadata shows it
		return c.awaitFor(3*time.Second, func() bool {
			t, _ := c.view.Topic(topic)
			move, _ := movestate.Get(c.view, t.ID)
			return move.Fenced
		})
	}, "moves %s to the object store", topic)
}

const group = "g"

// CommitOffset offers each node a higher offset of a group. The scene needs the topic [Offsets].
func CommitOffset(topic string) Action {
	return action(func(c *cluster) bool {
		offset := int64(locked(c, c.nextSerialLocked))
		return c.askAll(requestPatience, func(node client) error {
			request := &kmsg.OffsetCommitRequest{Version: 7, Group: group, Generation: -1}
			request.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: topic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: offset, LeaderEpoch: -1}}}}
			response, err := request.RequestWith(c.life, node)
			if err != nil {
				return err
			}
			if err := kerr.ErrorForCode(response.Topics[0].Partitions[0].ErrorCode); err != nil {
				return err
			}
			c.update(func() { c.groupOffset = max(c.groupOffset, offset) })
			return nil
		})
	}, "commits an offset of %s", topic)
}
