package producerapi

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/tagcall"
)

// CommitAdvice is what helps a slow consumer.
const CommitAdvice = "commit asynchronously or less often (Spring Kafka: syncCommits=false; kafka-go: CommitInterval)"

// SlowConsumer is a consumer that keeps waiting for the object store to take its offsets.
type SlowConsumer struct {
	ClientID string `json:"client_id"`
	Host     string `json:"host"`
	Advice   string `json:"advice"`
}

// String describes the consumer in a sentence. The client's id is quoted, so it cannot act on a terminal.
func (s SlowConsumer) String() string {
	return fmt.Sprintf("consumer %q at %s is held up by its commits, each of which waits for the object store: %s", s.ClientID, s.Host, s.Advice)
}

// FetchConsumers asks a group's coordinator for the slow consumers of the last minute, sorted by id and host.
func FetchConsumers(ctx context.Context, coordinator kmsg.Requestor, group string) (slow []SlowConsumer, err error) {
	err = tagcall.Call(ctx, coordinator, kafkaext.SlowConsumersTag, []byte(group), &slow)
	return slow, err
}
