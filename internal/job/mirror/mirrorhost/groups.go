package mirrorhost

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/tidemark-io/tidemark/internal/base/parallel"
	"github.com/tidemark-io/tidemark/internal/job/mirror/mirrorstate"
)

// commitsAtOnce is how many groups are committed at the same time.
const commitsAtOnce = 16

// copiedEpoch is the leader epoch of the offsets that a mirror commits. It is one of the source's range, so clients can validate it,
// and it tells these offsets from those that a consumer committed here.
func copiedEpoch(t *mirrorstate.Topic) int32 { return t.FirstEpoch - 1 }

// offsetToCopy returns what to commit here for an offset of the source, given the log's end and the group's offset here. An offset
// that a consumer committed here only moves forward.
func offsetToCopy(source kadm.Offset, here kadm.Offset, hasHere bool, end int64, epoch int32) (kadm.Offset, bool) {
	next := source
	next.At = min(source.At, end)
	next.LeaderEpoch = epoch
	switch {
	case source.At < 0:
		return next, false
	case !hasHere || here.At < 0:
		return next, true
	case here.LeaderEpoch == epoch:
		return next, next.At != here.At || next.Metadata != here.Metadata
	}
	return next, next.At > here.At
}

func groupPart(name string) string { return fmt.Sprintf("group %q", name) }

func hasMembers(g kadm.ListedGroup) bool {
	return !slices.Contains([]string{"", "Empty", "Dead"}, g.State)
}

// group is a consumer group of the source that has offsets in mirrored topics.
type group struct {
	name        string
	source      []kadm.Offset
	activeThere bool
	activeHere  bool
	commit      kadm.Offsets // those that differ here and are to follow the source
	err         error        // of reading or committing its offsets here
}

// followGroups copies the committed offsets in the topics that are still mirrored.
func (p *pass) followGroups(ctx context.Context) error {
	if len(p.mirrored) == 0 || p.conn.mirror.Spec.Groups == "" {
		return nil
	}
	listed, listErr := kadm.NewClient(p.conn.source).ListGroups(ctx)
	if listErr != nil { // the groups of the other brokers are still copied
		listErr = fmt.Errorf("listing the source's groups: %w", listErr)
	}
	maps.DeleteFunc(listed, func(name string, _ kadm.ListedGroup) bool { return !p.conn.patterns.groups.Match(name) })
	groups := p.sourceGroups(ctx, listed)
	readAt := time.Now()
	if p.thorough {
		p.noteShareGroups(ctx, listed)
		listErr = cmp.Or(listErr, p.noteOffsetsOnlyHere(ctx, groups))
	}
	if len(groups) == 0 {
		if p.promoting && listErr == nil { // a source hides groups without an error
			p.add(notice, "groups", everyTopic, "the source shows no group with offsets in these topics; if it has some, the mirror's "+
				"user lacks Describe on them: set their offsets here before their consumers start")
		}
		return listErr
	}
	var confirmed map[topicPartition]bool
	if p.copies { // before the offsets here are read, or one that a consumer commits during the wait would be overwritten
		confirmed = p.awaitConfirmed(ctx, groups, readAt)
	}
	if err := p.planCommits(ctx, groups); err != nil {
		return fmt.Errorf("reading the offsets here: %w", err)
	}
	var commitErr error
	if p.copies {
		commitErr = parallel.Each(ctx, len(groups), commitsAtOnce, func(i int) { p.commit(ctx, groups[i], confirmed) })
	}
	for _, g := range groups {
		p.noteGroup(g)
	}
	return cmp.Or(listErr, commitErr)
}

// sourceGroups reads the offsets of consumer groups. A thorough pass waits for those that a transaction holds.
func (p *pass) sourceGroups(ctx context.Context, listed kadm.ListedGroups) []*group {
	names := slices.DeleteFunc(listed.Groups(), func(name string) bool {
		return slices.Contains([]string{"share", "connect", "sr"}, listed[name].ProtocolType)
	})
	if p.thorough {
		ctx = kadm.RequireStable(ctx)
	}
	fetched := kadm.NewClient(p.conn.source).FetchManyOffsets(ctx, names...)
	var groups []*group
	for _, name := range names {
		const unreadable = "group %q: reading its offsets in the source: %v"
		err := fetched[name].Err
		if err != nil && !errors.Is(err, kerr.GroupIDNotFound) {
			p.add(pending, groupPart(name), everyTopic, unreadable+"; 'mirror alter --groups' can leave it out", name, err)
		}
		g := &group{name: name, activeThere: hasMembers(listed[name])}
		for _, o := range fetched[name].Fetched.Sorted() {
			t := p.mirrored[o.Topic]
			switch {
			case t == nil || t.Paused[o.Partition] != "":
			case p.source[o.Topic] == nil || recreated(t, p.source[o.Topic]):
			case o.Err != nil:
				p.add(pending, groupPart(name), o.Topic, unreadable, name, o.Err)
			default:
				g.source = append(g.source, o.Offset)
			}
		}
		if len(g.source) > 0 {
			groups = append(groups, g)
		}
	}
	return groups
}

// noteShareGroups names the share groups that read mirrored topics. Their state cannot be read through Kafka's protocol.
func (p *pass) noteShareGroups(ctx context.Context, listed kadm.ListedGroups) {
	for _, name := range listed.Groups() {
		if listed[name].ProtocolType != "share" {
			continue
		}
		described, err := kadm.NewClient(p.conn.source).DescribeShareGroupOffsets(ctx, name)
		if cmp.Or(err, described[name].Err) != nil {
			p.add(notice, groupPart(name), everyTopic, "share group %q is not copied", name)
			continue
		}
		for _, topic := range slices.Sorted(maps.Keys(described[name].Offsets)) {
			if p.mirrored[topic] != nil {
				p.add(notice, groupPart(name), topic, "share group %q is not copied: set where it starts in topic %q", name, topic)
			}
		}
	}
}

// noteOffsetsOnlyHere names the groups that have read a mirrored partition here and never in the source, as in a trial run.
func (p *pass) noteOffsetsOnlyHere(ctx context.Context, inSource []*group) error {
	local := kadm.NewClient(p.conn.local)
	listed, err := local.ListGroups(ctx)
	if err != nil {
		return fmt.Errorf("listing the groups here: %w", err)
	}
	theirs := map[string]kadm.Offsets{}
	for _, g := range inSource {
		theirs[g.name] = kadm.OffsetsList(g.source).Offsets()
	}
	names := slices.DeleteFunc(listed.Groups(), func(name string) bool { return !p.conn.patterns.groups.Match(name) })
	ours := local.FetchManyOffsets(ctx, names...)
	for _, name := range names {
		if err := ours[name].Err; err != nil && !errors.Is(err, kerr.GroupIDNotFound) {
			return fmt.Errorf("group %q: reading its offsets here: %w", name, err)
		}
		for _, here := range ours[name].Fetched.Sorted() {
			t := p.mirrored[here.Topic]
			there, known := theirs[name].Lookup(here.Topic, here.Partition)
			if t != nil && t.Paused[here.Partition] == "" && here.At > 0 && (!known || there.At < 0) {
				p.add(notice, groupPart(name), here.Topic, "group %q is at offset %d of %s-%d here and has none in the source: if that was a "+
					"trial run, set it back with 'tidemark group reset-offsets'", name, here.At, here.Topic, here.Partition)
			}
		}
	}
	return nil
}

// planCommits compares the groups' offsets with those here.
func (p *pass) planCommits(ctx context.Context, groups []*group) error {
	local := kadm.NewClient(p.conn.local)
	listed, err := local.ListGroups(ctx)
	if err != nil {
		return err
	}
	ends, endsErr := local.ListEndOffsets(ctx, slices.Collect(maps.Keys(p.mirrored))...)
	var names []string
	for _, g := range groups {
		names = append(names, g.name)
	}
	ours := local.FetchManyOffsets(ctx, names...)
	for _, g := range groups {
		here := ours[g.name]
		g.activeHere = hasMembers(listed[g.name])
		g.err = cmp.Or(here.Err, here.Fetched.Error())
		if g.err != nil {
			continue
		}
		for _, o := range g.source {
			end, known := ends.Lookup(o.Topic, o.Partition)
			if !known || end.Err != nil {
				p.add(pending, topicPart(o.Topic), o.Topic, "offsets of %s-%d are not copied while its end here is unknown: %v",
					o.Topic, o.Partition, cmp.Or[error](end.Err, endsErr, kerr.UnknownTopicOrPartition))
				continue
			}
			committed, has := here.Fetched.Lookup(o.Topic, o.Partition)
			next, differs := offsetToCopy(o, committed.Offset, has, end.Offset, copiedEpoch(p.mirrored[o.Topic]))
			if differs {
				g.commit.Add(next)
			} else if p.thorough && o.At >= 0 && committed.At > o.At {
				p.add(notice, groupPart(g.name), o.Topic, "group %q is at offset %d of %s-%d here and at %d in the source: if that was a "+
					"trial run, set it back with 'tidemark group reset-offsets', or it skips the records between",
					g.name, committed.At, o.Topic, o.Partition, o.At)
			}
		}
	}
	return nil
}

// commit takes the offsets in the confirmed partitions. It changes only g, so groups can be committed concurrently.
func (p *pass) commit(ctx context.Context, g *group, confirmed map[topicPartition]bool) {
	var offsets kadm.Offsets
	g.commit.Each(func(o kadm.Offset) {
		if confirmed[topicPartition{o.Topic, o.Partition}] {
			offsets.Add(o)
		}
	})
	if g.activeHere || len(offsets) == 0 {
		return
	}
	answers, err := kadm.NewClient(p.conn.local).CommitOffsets(ctx, g.name, offsets)
	err = cmp.Or(err, answers.Error())
	switch {
	case err == nil:
		offsets.Each(func(o kadm.Offset) { g.commit.Delete(o.Topic, o.Partition) })
	case errors.Is(err, kerr.UnknownMemberID): // the coordinator's refusal: a member has joined since the listing
		g.activeHere = true
	default:
		g.err = err
	}
}

// noteGroup adds what still differs for a group, once for each of its topics.
func (p *pass) noteGroup(g *group) {
	part := groupPart(g.name)
	topics := map[string]bool{}
	for _, o := range g.source {
		topics[o.Topic] = true
	}
	for _, topic := range slices.Sorted(maps.Keys(topics)) {
		switch {
		case g.err != nil:
			p.add(pending, part, topic, "group %q: copying its offsets: %v", g.name, g.err)
		case !p.thorough:
		case g.activeHere:
			p.add(notice, part, topic, "group %q has members here, so it keeps its own offsets", g.name)
		case len(g.commit[topic]) > 0:
			p.add(pending, part, topic, "group %q has committed offsets of topic %q in the source that are not here yet", g.name, topic)
		}
		if p.thorough && g.activeThere {
			p.add(notice, part, topic, "group %q still has members in the source; what they commit after the promotion is not copied", g.name)
		}
	}
}
