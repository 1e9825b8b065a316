// Package shareapi has what Tidemark adds to Kafka's description of a share group's offsets.
package shareapi

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext"
)

// Failures describes the records of one partition that no member has accepted and none will get again.
type Failures struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	// GivenUp counts the records that reached the delivery limit while the group had no dead-letter topic.
	GivenUp int64 `json:"given_up"`
	// Latest has the first and last offsets of the latest ranges of those records.
	Latest [][2]int64 `json:"latest_given_up"`
	// Waiting counts the records that are not in the dead-letter topic yet.
	Waiting int64 `json:"waiting_for_dead_letter_topic"`
}

// LatestText returns the offsets of Latest, as in "3, 7-9".
func (f Failures) LatestText() string {
	texts := make([]string, len(f.Latest))
	for i, r := range f.Latest {
		texts[i] = fmt.Sprint(r[0])
		if r[1] > r[0] {
			texts[i] += fmt.Sprint("-", r[1])
		}
	}
	return strings.Join(texts, ", ")
}

// Attach adds the failures to the tags of their partition, unless there are none.
func (f Failures) Attach(tags *kmsg.Tags) {
	if f.GivenUp > 0 || f.Waiting > 0 {
		encoded, _ := json.Marshal(f) // plain data
		tags.Set(kafkaext.ShareFailuresTag, encoded)
	}
}

// FetchFailures returns the partitions of a share group that have failures.
func FetchFailures(ctx context.Context, client kmsg.Requestor, group string) ([]Failures, error) {
	return fetchTagged[Failures](ctx, client, group, kafkaext.ShareFailuresTag)
}

// fetchTagged describes a group's offsets, and decodes what the partitions have under a tag.
func fetchTagged[T any](ctx context.Context, client kmsg.Requestor, group string, wanted uint32) (all []T, _ error) {
	asked := kmsg.DescribeShareGroupOffsetsRequestGroup{GroupID: group}
	asked.UnknownTags.Set(wanted, nil) // the client would drop a tag of the request as a whole
	resp, err := (&kmsg.DescribeShareGroupOffsetsRequest{Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{asked}}).RequestWith(ctx, client)
	if err != nil {
		return nil, err
	}
	var tagged [][]byte
	for _, g := range resp.Groups {
		if err := kerr.ErrorForCode(g.ErrorCode); err != nil {
			return nil, err
		}
		for _, t := range g.Topics {
			for _, p := range t.Partitions {
				p.UnknownTags.Each(func(tag uint32, value []byte) {
					if tag == wanted {
						tagged = append(tagged, value)
					}
				})
			}
		}
	}
	for _, encoded := range tagged {
		var decoded T
		if err := json.Unmarshal(encoded, &decoded); err != nil {
			return nil, err
		}
		all = append(all, decoded)
	}
	return all, nil
}
