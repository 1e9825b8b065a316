package mirrorhost

import (
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/job/mirror/mirrorfetch"
	"github.com/tidemark-io/tidemark/internal/job/mirror/mirrorstate"
	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
)

// pass goes once through what the source holds for a mirror. The manager's periodic copying, a promotion and a verification are
// all passes, so they cannot disagree on what a difference is. It is used by one goroutine.
type pass struct {
	host    *Host
	conn    *connection
	schemas *schemaCache
	users   *userCache

	// copies makes the pass change this cluster. Otherwise what it would change is a pending finding.
	copies bool
	// thorough adds what matters only for a cutover: the ends of the logs, and differences that copying leaves on purpose.
	thorough bool
	// promoting adds advice for a promotion.
	promoting bool
	// only names the topics that the caller asks about. Nil is all.
	only []string

	source     sourceTopics // nil if the source did not answer
	mirrored   map[string]*mirrorstate.Topic
	promoted   []*mirrorstate.Topic
	sourceEnds map[string][]int64               // by topic and partition, in a thorough pass
	sourceAPIs []kmsg.ApiVersionsResponseApiKey // nil until they are needed
	found      findings
}

func (p *pass) add(s severity, part, topic, format string, args ...any) {
	p.found = append(p.found, finding{part: part, topic: topic, severity: s, text: fmt.Sprintf(format, args...)})
}

// step runs one aspect of the pass. Its error or panic is a finding, and holds up no other aspect.
func (p *pass) step(ctx context.Context, part string, f func(context.Context) error) {
	err := supervisor.Guard(p.host.options.Env.Log, func() error { return f(ctx) })
	if err != nil {
		p.add(pending, part, everyTopic, "%v", err)
	}
}

func (p *pass) run(ctx context.Context) {
	p.runTopics(ctx)
	p.runClientState(ctx)
}

// runTopics covers topics, their settings and their records.
func (p *pass) runTopics(ctx context.Context) {
	p.step(ctx, "source", p.readSource)
	if p.source == nil {
		return
	}
	if p.conn.mirror.Promoted {
		p.noteLateTopics()
	} else {
		p.step(ctx, "topics", p.followTopics)
	}
	p.step(ctx, "topics", p.readMirrorTopics)
	p.step(ctx, "promoted topics", p.watchPromoted)
	if p.thorough {
		p.step(ctx, "records", p.compareRecords)
	}
}

// runClientState covers offsets, ACLs, users, quotas and schemas. It follows runTopics, so that it finds the schemas of all records compared.
func (p *pass) runClientState(ctx context.Context) {
	if p.source == nil || p.conn.mirror.Promoted {
		return
	}
	p.step(ctx, "groups", p.followGroups)
	p.step(ctx, "ACLs", p.followACLs)
	p.step(ctx, userPart, p.followUsers)
	p.step(ctx, quotaPart, p.followQuotas)
	p.step(ctx, "schemas", p.followSchemas)
	if p.thorough && !p.copies {
		p.step(ctx, uncopiedPart, p.noteUncopied)
	}
}

func (p *pass) readSource(ctx context.Context) error {
	source, err := mirrorfetch.Topics(ctx, p.conn.source, p.conn.mirror.SourceCluster, nil)
	switch {
	case err == nil:
		p.source = source
		return nil
	case p.conn.mirror.Promoted && !p.thorough: // a source is shut down after the cutover
		return nil
	case p.promoting:
		return fmt.Errorf("%w; if it is permanently gone, use --force", err)
	}
	return err
}

func (p *pass) readMirrorTopics(context.Context) error {
	topics, err := mirrorstate.Topics(p.host.options.Meta.View(), p.conn.mirror.Name)
	p.mirrored = map[string]*mirrorstate.Topic{}
	for _, t := range topics {
		if t.State == partition.Mirroring {
			p.mirrored[t.Name] = t
		} else {
			p.promoted = append(p.promoted, t)
		}
	}
	return err
}

// asked reports whether the caller asks about a topic.
func (p *pass) asked(topic string) bool {
	if p.only != nil {
		return slices.Contains(p.only, topic)
	}
	return p.mirrored[topic] != nil || p.conn.patterns.selects(p.source[topic])
}

// obstacle returns why the topics that the caller asks about cannot be promoted, or nil.
func (p *pass) obstacle() error {
	var topics []string
	for _, f := range p.found {
		if p.asked(f.topic) {
			topics = append(topics, f.topic)
		}
	}
	return p.found.concerning(topics).obstacle()
}

// outcome describes all findings, or those that concern the topics that the caller has named. The warnings are the advice.
func (p *pass) outcome() (differences, warnings []string) {
	found := p.found
	if p.only != nil {
		found = found.concerning(p.only)
	}
	differing := slices.DeleteFunc(slices.Clone(found), func(f finding) bool { return f.severity == advice })
	return abridge(differing.texts(), maxDifferences), abridge(found.withSeverity(advice).texts(), maxDifferences)
}

// maxDifferences bounds an answer.
const maxDifferences = 1000

func topicPart(name string) string { return fmt.Sprintf("topic %q", name) }
