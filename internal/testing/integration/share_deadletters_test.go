package integration

import (
	"bytes"
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/shareapi"
	"github.com/tidemark-io/tidemark/internal/node/nodetest"
)

// deadLetters waits for n records of dlq.jobs, and returns the key, the value and the headers' values of each.
func (s *shareRig) deadLetters(n int) (letters []string) {
	c := s.connect(kgo.ConsumeTopics("dlq.jobs"))
	ctx, cancel := context.WithTimeout(s.ctx, patience)
	defer cancel()
	for len(letters) < n {
		fetched := c.PollFetches(ctx)
		require.NoError(s, ctx.Err(), "the dead letters so far: %q", letters)
		for _, r := range fetched.Records() {
			text := fmt.Sprintf("%s=%.5s", r.Key, r.Value)
			for _, h := range r.Headers {
				text += " " + string(h.Value)
			}
			letters = append(letters, text)
		}
	}
	return letters
}

func (s *shareRig) awaitFailures(want ...shareapi.Failures) {
	s.Helper()
	require.EventuallyWithT(s, func(t *assert.CollectT) {
		got, err := shareapi.FetchFailures(s.ctx, s.client, "g")
		require.NoError(t, err)
		require.Equal(t, want, got)
	}, patience, 10*time.Millisecond)
}

func TestShare_AFailedRecordIsFinishedOnlyOnceTheDeadLetterTopicHasIt(t *testing.T) {
	nodetest.OnEachStorage(t, func(t *testing.T, storage nodetest.Storage) {
		s := newShareRig(t, nil, storage.New(t))
		s.set("share.delivery.count.limit", "1")
		s.set("errors.deadletterqueue.topic.name", "dlq.jobs")
		s.set("errors.deadletterqueue.copy.record.enable", "true")
		for _, key := range []string{"a", "b", "c"} { // two of them do not fit into one batch of the dead-letter topic
			require.NoError(t, s.client.ProduceSync(s.ctx, &kgo.Record{Key: []byte(key), Value: bytes.Repeat([]byte(key), 1000)}).FirstErr())
		}
		a := s.join("a")
		require.Equal(t, "[0#1][1#1][2#1]", a.fetch(1)+a.fetch(1)+a.fetch(1))
		require.NoError(t, a.ack(0, 2, release, accept, reject))
		s.cutPower()
		s.requireProgress(0, 2)
		s.awaitFailures(shareapi.Failures{Topic: "jobs", Waiting: 2})

		s.produce(0)
		b := s.join("b")
		require.Equal(t, "[3#1]", b.fetch(9), "the failed records are not delivered again, and hold up no other")
		require.NoError(t, b.ack(3, 3, accept))
		b.own.Close() // the records are forwarded without a member
		admin := kadm.NewClient(s.client)
		_, err := admin.CreateTopic(s.ctx, 1, 1, map[string]*string{"errors.deadletterqueue.group.enable": new("true"), "max.message.bytes": new("2000")}, "dlq.jobs")
		require.NoError(t, err)
		require.Equal(t, []string{
			"a=aaaaa jobs 0 0 g 1 Offset delivery count exceeded the threshold.", "c=ccccc jobs 0 2 g 1 Offset rejected by client.",
		}, s.deadLetters(2))
		s.awaitFailures()
		s.requireProgress(4, 0)
	})
}

func TestShare_ADeletedRecordIsLagWhileItsDeadLetterWaits(t *testing.T) {
	s := newShareRig(t, nil, nodetest.New(t))
	s.set("errors.deadletterqueue.topic.name", "dlq.jobs")
	s.produce(0)
	a := s.join("a")
	a.fetch(1)
	require.NoError(t, a.ack(0, 0, reject))
	var end kadm.Offsets
	end.AddOffset("jobs", 0, 1, -1)
	deleted, err := kadm.NewClient(s.client).DeleteRecords(s.ctx, end)
	require.NoError(t, err)
	require.NoError(t, deleted.Error())
	s.requireProgress(0, 1)
}

func TestShare_DeadLettersReachACreatedTopicOnAnotherNode(t *testing.T) {
	machines := nodetest.NewCluster(t, 2)
	for _, m := range machines {
		m.Config.Groups.DeadLetters.AutoCreate = true
	}
	s := newShareRig(t, nil, machines...)
	s.set("errors.deadletterqueue.topic.name", "dlq.jobs")
	s.produce(0)
	topics, err := kadm.NewClient(s.client).ListTopics(s.ctx, "jobs")
	require.NoError(t, err)
	a := s.join("a")
	a.node = int(topics["jobs"].Partitions[0].Leader)
	a.fetch(1)
	require.NoError(t, a.ack(0, 0, reject))
	s.awaitFailures()
	require.Equal(t, "= jobs 0 0 g 1 Offset rejected by client.", s.deadLetters(1)[0])
}

func TestShare_WithoutADeadLetterTopicTheGroupNamesWhatItGaveUp(t *testing.T) {
	s := newShareRig(t, nil, nodetest.New(t))
	s.set("share.delivery.count.limit", "1")
	s.produce(0, 0, 0, 0, 0)
	a := s.join("a")
	for range 5 {
		a.fetch(1)
	}
	require.NoError(t, a.ack(0, 4, release, release, accept, reject, release))
	s.cutPower()
	s.requireProgress(5, 0)
	s.awaitFailures(shareapi.Failures{Topic: "jobs", GivenUp: 3, Latest: [][2]int64{{0, 1}, {4, 4}}})
}
