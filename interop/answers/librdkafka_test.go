package answers

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/interop/harness"
	"github.com/tidemark-io/tidemark/interop/server"
)

// What the manual says of librdkafka under faults. The cases that expect a fault of the client fail once it is fixed.
func TestLibrdkafkaUnderFaultsDoesWhatTheManualSays(t *testing.T) {
	var nodes []*server.Server
	storages := []string{"kafka"}
	if harness.Maker.IsTidemark() {
		nodes = startTidemarkNodes(t, "disk")
		storages = []string{"disk", "object"}
	} else {
		nodes = startKafkaNodes(t)
	}
	for _, storage := range storages {
		t.Run("a refusal before a lost answer/"+storage, func(t *testing.T) {
			s := newProducerScene(t, nodes, storage)
			s.warmUp("0 a0", "1 b0")
			s.refuseWhileMoving()
			s.expect("a1 a2 b1", hereOrInKafka("a0 a1 a2 b0 b1", "a0 a1 a2 b0 b1 b1"))
		})
		t.Run("a refusal of the first batch/"+storage, func(t *testing.T) {
			s := newProducerScene(t, nodes, storage)
			s.warmUp("1 b0")
			s.refuseWhileMoving()
			s.expect("a1 a2 b1", hereOrInKafka("a1 a2 b0 b1", "a2 b0 b1"))
		})
		t.Run("a failed record before a lost answer/"+storage, func(t *testing.T) {
			s := newProducerScene(t, nodes, storage)
			s.failRecord()
			s.expect("b1", "b0 b1 b1")
		})
		t.Run("the same with the remedy/"+storage, func(t *testing.T) {
			s := newProducerScene(t, nodes, storage, "enable.gapless.guarantee=true")
			s.failRecord()
			s.expect("", "b0 b1")
		})
	}
	t.Run("a coordinator that was down", func(t *testing.T) { commitAfterTheCoordinatorWasDown(t, nodes) })
}

func hereOrInKafka(tidemark, kafka string) string {
	if harness.Maker.IsTidemark() {
		return tidemark
	}
	return kafka
}

// directedProducer is a process of kafka/confluent_directed.py.
type directedProducer struct {
	commands io.Writer
	lines    chan string
}

func startDirectedProducer(t *testing.T, addrs []string, topic string, settings ...string) *directedProducer {
	command := harness.Install.Python("kafka/confluent_directed.py", append([]string{strings.Join(addrs, ","), topic}, settings...)...)
	var log bytes.Buffer
	command.Stderr = &log
	in, err := command.StdinPipe()
	require.NoError(t, err)
	out, err := command.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, command.Start())
	t.Cleanup(func() {
		_ = command.Process.Kill()
		_ = command.Wait()
		t.Log(log.String())
	})
	p := &directedProducer{commands: in, lines: make(chan string, 1)}
	go func() {
		defer close(p.lines)
		for lines := bufio.NewScanner(out); lines.Scan(); {
			p.lines <- lines.Text()
		}
	}()
	return p
}

// tell sends a command. If the process has ended, its answer is missing.
func (p *directedProducer) tell(command string) { _, _ = fmt.Fprintln(p.commands, command) }

func (p *directedProducer) ask(t *testing.T, command string) string {
	p.tell(command)
	select {
	case line, ok := <-p.lines:
		require.True(t, ok, "the producer has ended")
		return line
	case <-time.After(2 * time.Minute):
		require.FailNow(t, "no answer to "+command)
		return ""
	}
}

// producerScene is a producer behind a proxy, and a topic with two partitions on node 1.
type producerScene struct {
	*testing.T
	ctx      context.Context
	topic    string
	addrs    []string
	client   *kgo.Client
	admin    *kadm.Client
	proxy    *produceProxy
	producer *directedProducer
}

const sceneMessageBytes = 1000

func newSceneTopic(t *testing.T, nodes []*server.Server, storage string) *producerScene {
	s := &producerScene{T: t, ctx: harness.Limited(t, 5*time.Minute), topic: fmt.Sprint("scene-", time.Now().UnixNano()), addrs: addrsOf(nodes)}
	s.client = harness.Client(t, kgo.SeedBrokers(s.addrs...), kgo.MetadataMinAge(50*time.Millisecond))
	s.admin = kadm.NewClient(s.client)
	configs := map[string]*string{"max.message.bytes": new(fmt.Sprint(sceneMessageBytes))}
	if storage == "object" {
		configs["tidemark.storage"] = &storage
	}
	_, err := s.admin.CreateTopic(s.ctx, 2, 1, configs, s.topic)
	require.NoError(t, err)
	return s
}

func newProducerScene(t *testing.T, nodes []*server.Server, storage string, settings ...string) *producerScene {
	s := newSceneTopic(t, nodes, storage)
	s.move(0, 1)
	s.move(1, 1)
	s.proxy = newProduceProxy(t, s.addrs)
	s.producer = startDirectedProducer(t, s.proxy.addrs, s.topic, append(settings, "debug=eos")...)
	return s
}

// move reassigns a partition, and waits until that node serves it and no other does.
func (s *producerScene) move(partition, node int32) {
	var move kadm.AlterPartitionAssignmentsReq
	move.Assign(s.topic, partition, []int32{node})
	require.Eventually(s, func() bool {
		moved, err := s.admin.AlterPartitionAssignments(s.ctx, move)
		return err == nil && moved.Error() == nil
	}, time.Minute, 100*time.Millisecond)
	req := kmsg.NewPtrListOffsetsRequest()
	asked := kmsg.NewListOffsetsRequestTopicPartition()
	asked.Partition, asked.Timestamp = partition, -1
	req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: s.topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{asked}}}
	for id := 1; id <= len(s.addrs); id++ {
		require.Eventually(s, func() bool {
			resp, err := req.RequestWith(s.ctx, s.client.Broker(id))
			return err == nil && (resp.Topics[0].Partitions[0].ErrorCode == 0) == (id == int(node))
		}, time.Minute, 50*time.Millisecond)
	}
}

// warmUp stores records, each given as "PARTITION VALUE".
func (s *producerScene) warmUp(records ...string) {
	for _, record := range records {
		s.producer.tell("produce " + record)
	}
	require.Len(s, strings.Fields(s.producer.ask(s.T, "flush")), len(records))
}

// hold has the producer send each record in a request of its own, which does not reach the node yet.
func (s *producerScene) hold(records ...string) (requests []heldRequest) {
	s.proxy.isHolding.Store(true)
	defer s.proxy.isHolding.Store(false)
	for _, record := range records {
		s.producer.tell("produce " + record)
		select {
		case request := <-s.proxy.held:
			requests = append(requests, request)
		case <-s.ctx.Done():
			require.FailNow(s, "the producer has not sent "+record)
		}
	}
	return requests
}

// refuseWhileMoving lets a1 arrive while its partition is away, and a2 when it is back. b1 is stored, and its answer is lost.
func (s *producerScene) refuseWhileMoving() {
	requests := s.hold("0 a1", "0 a2", "1 b1")
	s.move(0, 2)
	_, err := requests[0].client.Write(requests[0].pass(s.T))
	require.NoError(s, err)
	s.move(0, 1)
	second := requests[1].pass(s.T)
	requests[2].pass(s.T)
	requests[0].end(s.T, second)
}

// failRecord sends a record that is too large. b1 is stored, and its answer is lost.
func (s *producerScene) failRecord() {
	s.warmUp("1 b0")
	requests := s.hold("0 "+strings.Repeat("a", sceneMessageBytes), "1 b1")
	refusal := requests[0].pass(s.T)
	requests[1].pass(s.T)
	requests[0].end(s.T, refusal)
}

// expect checks the values that the producer reports as delivered, and then those in the topic.
func (s *producerScene) expect(delivered, stored string) {
	require.Equal(s, delivered, s.producer.ask(s.T, "flush"))
	ends, err := s.admin.ListEndOffsets(s.ctx, s.topic)
	require.NoError(s, err)
	require.NoError(s, ends.Error())
	count := ends[s.topic][0].Offset + ends[s.topic][1].Offset
	consumer := harness.Client(s.T, kgo.SeedBrokers(s.addrs...), kgo.ConsumeTopics(s.topic))
	var values []string
	for int64(len(values)) < count {
		require.NoError(s, s.ctx.Err())
		consumer.PollFetches(s.ctx).EachRecord(func(r *kgo.Record) { values = append(values, string(r.Value)) })
	}
	slices.Sort(values)
	require.Equal(s, stored, strings.Join(values, " "))
}

// librdkafka keeps a group's coordinator in a cache after it has dropped that node, which Metadata no longer lists. It looks for
// another only when some connection opens or closes.
func commitAfterTheCoordinatorWasDown(t *testing.T, nodes []*server.Server) {
	s := newSceneTopic(t, nodes, "disk")
	// Kafka creates the topic of offsets when it is first asked for a coordinator. If that outlasts librdkafka's retries, the first
	// commit already waits for a connection to open or close.
	require.Eventually(t, func() bool {
		_, err := s.admin.FetchOffsets(s.ctx, "g")
		return err == nil || errors.Is(err, kerr.GroupIDNotFound)
	}, time.Minute, 100*time.Millisecond)
	plain := startDirectedProducer(t, s.addrs, s.topic, "transactional.id=plain")
	remedied := startDirectedProducer(t, s.addrs, s.topic, "transactional.id=remedied", "connections.max.idle.ms=5000")
	producers := []*directedProducer{plain, remedied}
	for _, p := range producers {
		require.Equal(t, "committed", p.ask(t, "commit g"))
	}
	found := s.admin.FindGroupCoordinators(s.ctx, "g")["g"]
	require.NoError(t, found.Err)
	refreshAt := func(count int) {
		for _, node := range nodes {
			if node.Alive() != nil {
				continue
			}
			asked := harness.Client(t, kgo.SeedBrokers(node.Addr())).SeedBrokers()[0]
			require.Eventually(t, func() bool {
				resp, err := kmsg.NewPtrMetadataRequest().RequestWith(s.ctx, asked)
				return err == nil && len(resp.Brokers) == count
			}, time.Minute, 100*time.Millisecond)
		}
		for _, p := range producers {
			require.Equal(t, "refreshed", p.ask(t, "refresh"))
		}
	}
	coordinator := nodes[found.NodeID-1]
	require.NoError(t, coordinator.Stop(s.ctx))
	refreshAt(len(nodes) - 1)
	require.NoError(t, coordinator.Start(s.ctx))
	refreshAt(len(nodes))

	require.Equal(t, "committed", remedied.ask(t, "commit g"))
	plain.tell("commit g")
	select {
	case line := <-plain.lines:
		require.FailNow(t, "the call has returned", line)
	case <-time.After(15 * time.Second):
	}
}
