package ingest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/tidemark-io/tidemark/internal/job/tablejob"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/topic/topicview"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// A definition with a pattern of topics stores no rows. Its worker creates an ordinary definition, a member, for each topic that
// matches, so that each has its own position, state and node.

// maxPatternBytes bounds the time that matching takes.
const maxPatternBytes = 1000

// patternState is where the members of a pattern start.
type patternState struct {
	// From applies to the topics in Existing, which matched at the creation. Later ones are read from their start.
	From     protocol.Place `json:"from,omitzero"`
	Existing []meta.TopicID `json:"existing,omitempty"`
}

// parent is the pattern that has made a definition. Its source tells it from a later one with the name.
type parent struct {
	Name   string `json:"name"`
	Source uint64 `json:"source"`

	// The pattern's version and pause are set only in a member that is not stored yet.
	version  uint64
	isPaused bool
}

// memberName has a character that users cannot give a name.
func memberName(pattern, topic string) string { return pattern + ":" + topic }

// members returns the names of a pattern's members, in order. Any other definition has none.
func (d *definition) members(view *meta.State) (names []string) {
	if d.Topics == "" {
		return nil
	}
	for key := range view.List(definitionPrefix + memberName(d.Name, "")) {
		names = append(names, strings.TrimPrefix(key, definitionPrefix))
	}
	return names
}

// isOrphan reports whether d is a member of a pattern that was deleted. Its worker removes it, which finishes a deletion that was
// interrupted or that the creation of d has overtaken.
func (d *definition) isOrphan(view *meta.State) bool {
	if d.Parent == nil {
		return false
	}
	pattern, err := loadDefinition(view, d.Parent.Name)
	return errors.Is(err, tablecatalog.ErrNotFound) || (err == nil && pattern.Source != d.Parent.Source)
}

func (d *definition) compilePattern() (*regexp.Regexp, error) {
	if len(d.Topics) > maxPatternBytes {
		return nil, invalid("the pattern of topics has %d bytes, and the limit is %d", len(d.Topics), maxPatternBytes)
	}
	// Alone first, so that unbalanced brackets cannot get out of the anchors.
	if _, err := regexp.Compile(d.Topics); err != nil {
		return nil, invalid("bad pattern of topics: %v", err)
	}
	pattern, err := regexp.Compile("^(?:" + d.Topics + ")$")
	if err != nil {
		return nil, invalid("bad pattern of topics: %v", err)
	}
	return pattern, nil
}

// checkPattern refuses a table that names a group which the pattern lacks. That would silently stand for nothing.
func (d *definition) checkPattern() error {
	pattern, err := d.compilePattern()
	if err != nil {
		return err
	}
	references := regexp.MustCompile(`\$(?:\{(\w+)\}|(\w+))`)
	for _, reference := range references.FindAllStringSubmatch(d.Table, -1) {
		group := cmp.Or(reference[1], reference[2])
		number, err := strconv.Atoi(group)
		if (err != nil || number > pattern.NumSubexp()) && pattern.SubexpIndex(group) < 0 {
			return invalid("the pattern of topics has no group %.100q; write ${1} where a letter, digit or _ follows", group)
		}
	}
	return tablecatalog.CheckName(references.ReplaceAllString(d.Table, "x"))
}

// matches returns a new member for each topic that matches and that the caller may describe, whether it has one or not. The
// changelogs of the pattern's own tables do not match.
func (ds *definitions) matches(ctx context.Context, d *definition) ([]*definition, error) {
	pattern, err := d.compilePattern()
	if err != nil {
		return nil, err
	}
	var members []*definition
	for topic := range ds.o.Meta.View().Topics() {
		member := d.memberFor(pattern, topic)
		if member != nil && auth.Allowed(ctx, auth.Describe, auth.Topic(topic.Name)) {
			members = append(members, member)
		}
	}
	return ds.index().withoutFeedback(d, members), nil
}

// memberFor returns a new member, or nil if the topic does not match.
func (d *definition) memberFor(pattern *regexp.Regexp, topic *meta.Topic) *definition {
	match := pattern.FindStringSubmatchIndex(topic.Name)
	if match == nil || topicview.InternalTopic(topic.Name) {
		return nil
	}
	member := &definition{
		IngestionSpec: d.IngestionSpec, Creator: d.Creator, TopicID: topic.ID,
		Parent: &parent{Name: d.Name, Source: d.Source, version: d.Version, isPaused: d.Paused},
	}
	member.Name = memberName(d.Name, topic.Name)
	member.Topic = topic.Name
	member.Topics = ""
	member.Table = withOneDot(string(pattern.ExpandString(nil, d.Table, topic.Name, match)))
	return member
}

// wouldReturn reports whether a definition is a member that its pattern would create again.
func (ds *definitions) wouldReturn(d *definition) bool {
	x := ds.index()
	if _, exists := x.view.Topic(d.Topic); !exists || d.Parent == nil || d.isOrphan(x.view) {
		return false
	}
	pattern := x.byName[d.Parent.Name]
	return pattern == nil || len(x.withoutFeedback(pattern, []*definition{d})) > 0
}

// withOneDot makes a table's name of a topic's, in which only the first dot can separate a database. Two topics cannot differ
// only in dots and underscores, so that does not give them the same table.
func withOneDot(name string) string {
	database, table, qualified := strings.Cut(name, ".")
	if !qualified {
		return name
	}
	return database + "." + strings.ReplaceAll(table, ".", "_")
}

// checkNewPattern returns the members that a new pattern would have now.
func (st *starter) checkNewPattern(ctx context.Context, d *definition, from protocol.Place) ([]*definition, error) {
	if from.Offset != nil || from.Offsets != nil {
		return nil, invalid("an offset belongs to one topic, and does not go with a pattern")
	}
	members, err := st.definitions.matches(ctx, d)
	if err != nil {
		return nil, err
	}
	// Only somebody who can fill some table may add to the metadata. An ACL for a prefix such as "shop." covers "shop.$1".
	if !slices.ContainsFunc(members, func(m *definition) bool { return m.authorize(ctx) == nil }) {
		err = auth.Authorize(ctx, auth.Write, auth.Topic(d.Table))
	}
	if err != nil {
		return nil, err
	}
	err = cmp.Or(checkPlace(from), st.definitions.checkAbsent(d),
		st.checker.checkOptions(d), st.checker.checkUnmatched(d), st.checker.checkSubject(ctx, d), st.checkGroup(ctx, from.Group, members))
	if err != nil {
		return nil, err
	}
	return members, st.definitions.checkMemberCollisions(ctx, members)
}

// createPattern stores a pattern and the members that can be created now. Its worker reports the others, and keeps trying.
func (st *starter) createPattern(ctx context.Context, d *definition, from protocol.Place) error {
	members, err := st.checkNewPattern(ctx, d, from)
	if err != nil {
		return err
	}
	d.Pattern = &patternState{From: from}
	for _, member := range members {
		if from != (protocol.Place{}) {
			d.Pattern.Existing = append(d.Pattern.Existing, member.TopicID)
		}
	}
	st.o.Audit(ctx, "create ingestion", d.Name, d.auditDetail())
	if err := st.storeWithSource(ctx, d, nil); err != nil {
		return err
	}
	// Now, so that a place such as the end is not later than the answer.
	_, err = st.addMembers(ctx, d, nil)
	return err
}

// checkGroup refuses a group, unless it is "", that has read none of a pattern's topics. Its name is then probably wrong.
func (st *starter) checkGroup(ctx context.Context, group string, members []*definition) error {
	if group == "" {
		return nil
	}
	committed, err := st.committedOffsets(ctx, group)
	if err == nil && !slices.ContainsFunc(members, func(m *definition) bool { return len(committed[m.Topic]) > 0 }) {
		return invalid("group %.300q has committed no offset for a topic that matches", group)
	}
	return err
}

// addMembers creates the members that a pattern lacks, except for the topics that job, which may be nil, says to back off from.
// It returns the result for each topic that still has none.
func (st *starter) addMembers(ctx context.Context, d *definition, job *supervisor.Job) (missing map[string]error, err error) {
	members, err := st.definitions.matches(ctx, d)
	if err != nil {
		return nil, err
	}
	missing = map[string]error{}
	for _, member := range members {
		part := "topic " + member.Topic
		if st.definitions.checkAbsent(member) != nil {
			continue
		}
		if job != nil && job.Backoff(part) > 0 {
			missing[part] = nil
			continue
		}
		var from protocol.Place
		if slices.Contains(d.Pattern.Existing, member.TopicID) {
			from = d.Pattern.From
		}
		member.CreatedMs = st.o.Now().UnixMilli()
		err := member.check()
		if err == nil {
			err = st.create(ctx, member, from)
		}
		if err != nil && st.definitions.checkAbsent(member) == nil {
			missing[part] = err
		}
	}
	return missing, nil
}

// storeNewMember fails with errChanged if the pattern has changed. A pause or resume stores the pattern before it lists the members,
// so it would otherwise miss this one.
func (ds *definitions) storeNewMember(ctx context.Context, d *definition) error {
	d.Paused = d.Parent.isPaused
	change := tablejob.Replace(d.key(), 0, d)
	pattern := meta.ExpectedKey{Key: definitionPrefix + d.Parent.Name, Version: d.Parent.version}
	change.Command.ExpectKeys = append(change.Command.ExpectKeys, pattern)
	err := ds.o.Commit(ctx, change)
	if errors.Is(err, meta.ConfigConflict) {
		return errChanged
	}
	return err
}

// followTopics is one pass of a pattern's worker.
func (w *worker) followTopics(ctx context.Context) error {
	ctx = w.o.AsCreator(ctx, w.def.Creator)
	defer w.tracker.touch()
	if err := w.def.checkCreator(ctx); err != nil {
		return err
	}
	missing, err := w.starter.addMembers(ctx, w.def, w.job)
	if err != nil || ctx.Err() != nil {
		return err
	}
	for _, f := range w.job.Failures() {
		if _, isMissing := missing[f.Part]; !isMissing {
			w.job.Report(f.Part, nil)
		}
	}
	for part, err := range missing {
		if err != nil {
			w.job.Report(part, err)
		}
	}
	return nil
}

// describeMembers adds what the caller may see of a pattern's members to its description.
func (s *Service) describeMembers(ctx context.Context, d *definition, result *protocol.Ingestion) error {
	members, err := s.describeAll(ctx, d.members(s.o.Meta.View()))
	if err != nil {
		return err
	}
	result.ErrorsTable = ""
	matching, err := s.definitions.matches(auth.NewContext(ctx, s.o.Identities.SessionOf(d.Creator)), d)
	for _, m := range matching {
		if s.definitions.checkAbsent(m) == nil {
			result.Pending = append(result.Pending, m.Topic)
		}
	}
	for _, m := range members {
		result.Members = append(result.Members, m.Name)
		result.Lag += m.Lag
		result.Records += m.Records
		result.Errors += m.Errors
		result.Rest += m.Rest
		result.Cut += m.Cut
		result.Filtered += m.Filtered
		result.Skipped += m.Skipped
		result.Unmatched += m.Unmatched
		result.Warning = cmp.Or(result.Warning, m.Warning)
		result.Tombstones += m.Tombstones
		result.Missed += m.Missed
		result.Unresolved += m.Unresolved
		if m.Reason != "" && result.State == protocol.IngestionRunning {
			result.State = protocol.IngestionFailing
			result.Reason = fmt.Sprintf("%s is %s: %s", m.Name, m.State, m.Reason)
		}
		if m.Replay == nil {
			continue
		}
		result.Replay = cmp.Or(result.Replay, &protocol.IngestionReplay{})
		result.Replay.Running = result.Replay.Running || m.Replay.Running
		result.Replay.Moved += m.Replay.Moved
		result.Replay.Kept += m.Replay.Kept
		result.Replay.Superseded += m.Replay.Superseded
		result.Replay.Skipped += m.Replay.Skipped
	}
	return err
}
