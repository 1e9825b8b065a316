package mirrorhost

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/mirrorapi"
	"github.com/tidemark-io/tidemark/internal/job/mirror/mirrorfetch"
	"github.com/tidemark-io/tidemark/internal/job/mirror/mirrorstate"
)

// offsetRange is what the source lists for a partition: its first offset, and the one after the last that consumers can read.
type offsetRange struct{ start, end int64 }

// compareRecords compares the bounds of the logs. Their contents agree while a partition's state is Mirroring, because its leader
// has compared the last batch with the source's and has fetched from the same leader epoch since.
func (p *pass) compareRecords(ctx context.Context) error {
	ranges := map[string][]offsetRange{}
	for _, name := range slices.Sorted(maps.Keys(p.mirrored)) {
		if p.asked(name) && p.checkContinues(p.mirrored[name]) {
			ranges[name] = nil
		}
	}
	names := slices.Sorted(maps.Keys(ranges))
	if len(names) == 0 {
		return nil
	}
	admin := kadm.NewClient(p.conn.source)
	starts, startsErr := admin.ListStartOffsets(ctx, names...)
	ends, endsErr := admin.ListEndOffsets(ctx, names...)
	reported := p.host.gather(ctx, mirrorapi.NodeStatus, p.conn.mirror.Name)
	p.sourceEnds = map[string][]int64{}
	for _, name := range names {
		for index := range int32(len(p.source[name].Partitions)) {
			start, hasStart := starts.Lookup(name, index)
			end, hasEnd := ends.Lookup(name, index)
			if !hasStart || !hasEnd || start.Err != nil || end.Err != nil {
				cause := cmp.Or(start.Err, end.Err, startsErr, endsErr)
				p.add(pending, topicPart(name), name, "%s-%d: the source does not list its offsets: %v", name, index, cause)
				break
			}
			ranges[name] = append(ranges[name], offsetRange{start: start.Offset, end: end.Offset})
			p.sourceEnds[name] = append(p.sourceEnds[name], end.Offset)
		}
		p.found = append(p.found, compareLogs(name, ranges[name], byIndex(reported.Partitions[name]))...)
	}
	return nil
}

// checkContinues reports whether the source still has the log that a topic is a copy of, and adds a finding if not.
func (p *pass) checkContinues(t *mirrorstate.Topic) bool {
	for _, index := range slices.Sorted(maps.Keys(t.Paused)) {
		p.add(blocking, topicPart(t.Name), t.Name, "%s-%d is paused: %s; use --force to promote what was copied", t.Name, index, t.Paused[index])
	}
	source := p.source[t.Name]
	switch {
	case len(t.Paused) > 0:
	case source == nil:
		p.add(blocking, topicPart(t.Name), t.Name, "the source does not show topic %q: check the rights of the mirror's user there. "+
			"If the topic is gone, delete it here, or promote it with --force", t.Name)
	case recreated(t, source):
		p.add(blocking, topicPart(t.Name), t.Name, "topic %q was deleted and re-created in the source", t.Name)
	default:
		return true
	}
	return false
}

// compareLogs compares a topic's partitions in the source with what their leaders here report.
func compareLogs(topic string, source []offsetRange, here map[int32]mirrorapi.Partition) findings {
	var found findings
	add := func(s severity, format string, args ...any) {
		found = append(found, finding{part: topicPart(topic), topic: topic, severity: s, text: fmt.Sprintf(format, args...)})
	}
	var lag int64
	for index, there := range source {
		name := fmt.Sprintf("%s-%d", topic, index)
		at, led := here[int32(index)]
		lag += max(there.end-at.End, 0)
		switch {
		case !led || at.State != mirrorapi.Mirroring:
			add(pending, "%s is %s", name, strings.TrimSuffix(cmp.Or(at.State, mirrorapi.Starting)+": "+at.Reason, ": "))
		case at.End > there.end:
			add(pending, "producers still write to topic %q in the source", topic)
		case at.End == there.end && at.SourceEnd > there.end:
			// A fetch reports the high watermark, but the listed end of a scheduled topic is its first record that is not due.
			add(pending, "%s has records from offset %d to %d that the source does not deliver yet; if they are scheduled, wait "+
				"until they are due", name, there.end, at.SourceEnd-1)
		case at.OpenTransactions > 0:
			add(pending, "%s has an open transaction in the source", name)
		}
		start := at.End - at.Copied
		switch {
		case !led || at.End != there.end:
		case start < there.start:
			add(pending, "%s still has offsets %d to %d, which the source has deleted; %s", name, start, there.start-1,
				mirrorfetch.HoldReason(at.DeletionSuspended))
		case start > there.start:
			add(notice, "%s begins at offset %d here and at %d in the source", name, start, there.start)
		}
	}
	if lag > 0 {
		add(pending, "topic %q: the lag is %d", topic, lag)
	}
	return found
}

func byIndex(partitions []mirrorapi.Partition) map[int32]mirrorapi.Partition {
	all := map[int32]mirrorapi.Partition{}
	for _, p := range partitions {
		all[p.Index] = p
	}
	return all
}

// watchPromoted looks for records that the source has received since a topic was promoted. Nothing copies those.
func (p *pass) watchPromoted(ctx context.Context) error {
	var watched []*mirrorstate.Topic
	var names []string
	for _, t := range p.promoted {
		source := p.source[t.Name]
		if t.Ends != nil && source != nil && !recreated(t, source) {
			watched = append(watched, t)
			names = append(names, t.Name)
		}
	}
	if len(watched) == 0 {
		return nil
	}
	ends, err := kadm.NewClient(p.conn.source).ListEndOffsets(ctx, names...)
	for _, t := range watched {
		for _, index := range slices.Sorted(maps.Keys(ends[t.Name])) {
			end := ends[t.Name][index]
			copied := t.CopiedUpTo(index)
			if end.Err == nil && end.Offset > copied {
				p.add(notice, topicPart(t.Name), t.Name, "%s-%d is promoted, but the source has records from offset %d on that were "+
					"not copied: stop its producers there", t.Name, index, copied)
			}
		}
	}
	err = cmp.Or(err, ends.Error())
	if err != nil && p.thorough {
		p.add(notice, "promoted topics", everyTopic, "the source does not say whether promoted topics still get records: %v", err)
	}
	return nil
}
