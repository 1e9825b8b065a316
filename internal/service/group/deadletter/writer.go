// Package deadletter writes the failed records of share groups to their dead-letter topics, as Apache Kafka does (KIP-1191).
package deadletter

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/engine/group/sharefetch"
	"github.com/tidemark-io/tidemark/internal/engine/group/sharestate"
	"github.com/tidemark-io/tidemark/internal/engine/logdir"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// DefaultPrefix begins the name of every dead-letter topic, unless the server has another prefix.
const DefaultPrefix = "dlq."

const enableSetting = "errors.deadletterqueue.group.enable"

// Config is what a server allows. The zero value is Kafka's default.
type Config struct {
	Prefix     *string // [errors.deadletterqueue.topic.name.prefix, "dlq."]
	AutoCreate bool    // [errors.deadletterqueue.auto.create.topics.enable]
}

// CheckName returns why no dead-letter topic may have a name, or nil.
func (c Config) CheckName(name string) error {
	prefix := DefaultPrefix
	if c.Prefix != nil {
		prefix = *c.Prefix
	}
	switch {
	case strings.HasPrefix(name, "__"):
		return fmt.Errorf("%q begins with __, like an internal topic", name)
	case !strings.HasPrefix(name, prefix):
		return fmt.Errorf("%q does not begin with %q, the server's errors.deadletterqueue.topic.name.prefix", name, prefix)
	}
	return logdir.Partition{Topic: name}.Check()
}

// Writer is safe for concurrent use.
type Writer struct {
	Config
	Topics func() backend.Topics
	// Dial connects to the node that has an address, or else to this one, with the rights of a node. So the topic's own setting and
	// the prefix are all that keeps a group from writing to any topic.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	Now  func() time.Time
}

// Store writes one batch with the first of the letters, and returns their ranges once the topic has acknowledged them. After an error
// they may be stored all the same.
func (w *Writer) Store(ctx context.Context, letters sharefetch.DeadLetters) ([]sharestate.Range, error) {
	client, err := kgo.NewClient( // a new one has no stale metadata
		kgo.SeedBrokers("127.0.0.1:1"), // never dialled: it is no node's address, so it stands for this node
		kgo.ClientID(auth.NodeClientID+"dead-letters"), kgo.DisableClientMetrics(),
		kgo.Dialer(func(ctx context.Context, _, address string) (net.Conn, error) { return w.Dial(ctx, address) }),
	)
	if err != nil {
		return nil, err
	}
	defer client.Close()
	topic, err := w.topic(ctx, client, letters)
	if err != nil {
		return nil, err
	}
	records, ranges, err := build(ctx, letters, w.Now().UnixMilli(), int(topic.Config.MaxMessageBytes))
	if err != nil {
		return nil, err
	}
	if err := produce(ctx, client, topic, letters.From.Index()%int32(len(topic.Partitions)), records); err != nil {
		return nil, err
	}
	return ranges, nil
}

// topic returns the group's dead-letter topic if it may be written to.
func (w *Writer) topic(ctx context.Context, client *kgo.Client, letters sharefetch.DeadLetters) (*backend.Topic, error) {
	name := letters.To.Topic
	if err := w.CheckName(name); err != nil {
		return nil, err
	}
	if _, exists := w.Topics().ByName(name); !exists && w.AutoCreate {
		settings := map[string]*string{enableSetting: new("true"), "message.timestamp.type": new("CreateTime")}
		_, err := kadm.NewClient(client).CreateTopic(ctx, -1, -1, settings, name)
		if err != nil && !errors.Is(err, kerr.TopicAlreadyExists) {
			return nil, fmt.Errorf("create the topic: %w", err)
		}
	}
	topic, exists := w.Topics().ByName(name)
	switch {
	case !exists:
		return nil, fmt.Errorf("the topic does not exist: create it with %s=true", enableSetting)
	case !topic.Config.ErrorsDeadLetterQueueGroupEnable:
		return nil, fmt.Errorf("the topic takes no dead letters: set %s=true", enableSetting)
	case topic.ID == letters.From.TopicID():
		return nil, errors.New("the group reads its own dead-letter topic, so its failed records would return for ever")
	}
	return topic, nil
}

func produce(ctx context.Context, client *kgo.Client, topic *backend.Topic, index int32, records []byte) error {
	leader := topic.Partitions[index].Leader
	if leader < 0 {
		return kerr.LeaderNotAvailable
	}
	req := &kmsg.ProduceRequest{Acks: -1, TimeoutMillis: 10_000, Topics: []kmsg.ProduceRequestTopic{{
		Topic: topic.Name, TopicID: topic.ID, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: index, Records: records}},
	}}}
	resp, err := req.RequestWith(ctx, client.Broker(int(leader)))
	if err != nil {
		return err
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return errors.New("the leader's answer names no partition")
	}
	answer := resp.Topics[0].Partitions[0]
	err = kerr.ErrorForCode(answer.ErrorCode)
	if err != nil && answer.ErrorMessage != nil {
		return fmt.Errorf("%s: %w", *answer.ErrorMessage, err)
	}
	return err
}
