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
func FetchFailures(ctx context.Context, client kmsg.Requestor, group string) (all []Failures, _ error) {
	req := &kmsg.DescribeShareGroupOffsetsRequest{Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: group}}}
	resp, err := req.RequestWith(ctx, client)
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
					if tag == kafkaext.ShareFailuresTag {
						tagged = append(tagged, value)
					}
				})
			}
		}
	}
	for _, encoded := range tagged {
		var f Failures
		if err := json.Unmarshal(encoded, &f); err != nil {
			return nil, err
		}
		all = append(all, f)
	}
	return all, nil
}
