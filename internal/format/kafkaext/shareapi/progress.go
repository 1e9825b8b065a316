package shareapi

import (
	"context"
	"encoding/json"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext"
)

// Progress says which records of a partition a group has finished: those below Next that are not in Unfinished. For a consumer
// group, Next is the committed offset.
type Progress struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Next      int64  `json:"next"`
	// Unfinished has the first and last offsets of ranges that do not overlap.
	Unfinished [][2]int64 `json:"unfinished"`
}

// ResetEffect counts offsets, so it includes transaction markers and the gaps of compaction.
type ResetEffect struct {
	// Skips counts the unfinished that the group will not get, and Repeats the finished that it gets again.
	Skips   int64 `json:"skips"`
	Repeats int64 `json:"repeats"`
}

// EffectOfReset tells what happens if the group is reset to an offset, which must not be below the log's start.
func (p Progress) EffectOfReset(to, logStart int64) ResetEffect {
	next := max(p.Next, logStart)
	effect := ResetEffect{Skips: max(to-next, 0), Repeats: max(next-to, 0)}
	for _, r := range p.Unfinished {
		first, end := max(r[0], logStart), r[1]+1
		effect.Skips += max(min(end, to)-first, 0)
		effect.Repeats -= max(end-max(first, to), 0)
	}
	return effect
}

// IsProgressAsked reports whether the tags of a request's group ask for [Progress].
func IsProgressAsked(tags *kmsg.Tags) (isAsked bool) {
	tags.Each(func(tag uint32, _ []byte) { isAsked = isAsked || tag == kafkaext.ShareProgressTag })
	return isAsked
}

// Attach adds the progress to the tags of its partition.
func (p Progress) Attach(tags *kmsg.Tags) {
	encoded, _ := json.Marshal(p) // plain data
	tags.Set(kafkaext.ShareProgressTag, encoded)
}

// GroupProgress has a share group's progress by topic and partition.
type GroupProgress map[string]map[int32]Progress

// FetchProgress asks a share group's coordinator. One of release 0.11.0 or of Apache Kafka tells nothing.
func FetchProgress(ctx context.Context, client kmsg.Requestor, group string) (GroupProgress, error) {
	all, err := fetchTagged[Progress](ctx, client, group, kafkaext.ShareProgressTag)
	found := GroupProgress{}
	for _, p := range all {
		if found[p.Topic] == nil {
			found[p.Topic] = map[int32]Progress{}
		}
		found[p.Topic][p.Partition] = p
	}
	return found, err
}

// EffectOfReset is [Progress.EffectOfReset] for a partition whose first unfinished offset is from, or -1 if the group has none there.
// It returns nil if the coordinator has not told the progress.
func (g GroupProgress) EffectOfReset(topic string, partition int32, from, to, logStart int64) *ResetEffect {
	p, isKnown := g[topic][partition]
	if !isKnown && from >= 0 {
		return nil
	}
	return new(p.EffectOfReset(to, logStart))
}
