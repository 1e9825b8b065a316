package broker

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/service/backend"
)

// inProcessProduceVersion is the last that names topics.
const inProcessProduceVersion = 12

// Produce appends one batch that is not transactional, as a Produce request with acks -1 does, and returns that partition's answer
// once the batch is durable. The caller has checked rights and quotas. The batch is changed in place and not kept. After
// REQUEST_TIMED_OUT, which is the answer at the deadline, it may be in the log.
func (s *Server) Produce(ctx context.Context, t *backend.Topic, partition int32, records []byte, deadline time.Time) kmsg.ProduceResponseTopicPartition {
	c := &call{server: s}
	c.version = inProcessProduceVersion
	p := appender{producing: &producing{call: c, req: &kmsg.ProduceRequest{Acks: -1}}, ctx: lateContext{parent: ctx, deadline: deadline}}
	defer p.ctx.release()
	out, appended := p.appendOne(t, &kmsg.ProduceRequestTopicPartition{Partition: partition, Records: records}, nil, nil)
	p.wakeups.Send()
	if appended == nil {
		return out
	}
	err := error(errFlushTimedOut)
	select {
	case <-appended.Done():
		err = appended.Err()
	case <-p.ctx.Done():
	}
	if err != nil {
		failAfterAppend(&out, err, c.version)
	}
	return out
}

// CreateTopic creates a topic with the server's default counts, as a CreateTopics request does. The caller has checked rights. An
// error is a *kerr.Error with the broker's message around it.
func (s *Server) CreateTopic(ctx context.Context, name string, overrides map[string]string) error {
	o := &s.options
	topic := backend.CreateTopic{
		Name: name, ID: newTopicID(), Partitions: o.NumPartitions, Replicas: o.DefaultReplicationFactor, DefaultReplicas: true, Overrides: overrides,
	}
	err := checkNewName(name, 1, s.backend.Topics(), map[string]bool{})
	if isInternalName(name) {
		err = errInternalTopic
	}
	if err == nil && o.PlanTopic != nil {
		topic, err = o.PlanTopic(topic)
	}
	if err == nil {
		err = errors.Join(s.backend.CreateTopics(ctx, []backend.CreateTopic{topic})...)
	}
	if err != nil {
		return fmt.Errorf("%v (%w)", err, kerr.TypedErrorForCode(codeOf(err)))
	}
	return nil
}
