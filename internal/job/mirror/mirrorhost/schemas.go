package mirrorhost

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/parallel"
	"github.com/tidemark-io/tidemark/internal/format/schema"
	"github.com/tidemark-io/tidemark/internal/format/schema/wire"
	"github.com/tidemark-io/tidemark/internal/job/mirror/mirrorstate"
	"github.com/tidemark-io/tidemark/internal/service/registry"
)

const (
	// schemaInterval is how often the source's registry is read, which takes four requests for each subject.
	schemaInterval = 30 * time.Second
	subjectsAtOnce = 8
)

// schemaCache is what earlier passes have learnt of the source's registry. It belongs to whoever has the worker's turn.
type schemaCache struct {
	// equal has the versions that were the same on both sides, by subject and number.
	equal  map[string]map[int32]registry.Entry
	readAt time.Time
	found  findings // at readAt
}

func (c *schemaCache) setEqual(v schema.Version) {
	if c.equal == nil {
		c.equal = map[string]map[int32]registry.Entry{}
	}
	if c.equal[v.Subject] == nil {
		c.equal[v.Subject] = map[int32]registry.Entry{}
	}
	c.equal[v.Subject][v.Version] = registry.Entry{Version: v.Version, ID: v.ID, Deleted: v.Deleted}
}

// stillEqual returns the cached versions of a subject that nobody has changed here since.
func (c *schemaCache) stillEqual(here *registry.State, subject string) map[int32]registry.Entry {
	equal := map[int32]registry.Entry{}
	entries, _ := here.Entries(subject, true) // none if the subject is not here
	for _, e := range entries {
		if c.equal[subject][e.Version] == e {
			equal[e.Version] = e
		}
	}
	return equal
}

// topicOfSubject returns the topic that a subject is named after by Confluent's strategies, or [everyTopic] for the name of a
// record, which any topic may use.
func topicOfSubject(subject string, source sourceTopics) string {
	for _, suffix := range []string{"-key", "-value"} {
		topic, hasSuffix := strings.CutSuffix(subject, suffix)
		if hasSuffix {
			return topic
		}
	}
	end := strings.LastIndexByte(subject, '-') // a record's name has no hyphen
	if end > 0 && source[subject[:end]] != nil {
		return subject[:end]
	}
	return everyTopic
}

func subjectPart(name string) string { return fmt.Sprintf("subject %q", name) }

// followSchemas copies versions with their ids, and levels of compatibility. Only a thorough pass does so every time.
func (p *pass) followSchemas(ctx context.Context) error {
	if p.conn.mirror.Spec.Registry == "" {
		return nil
	}
	if !p.thorough && time.Since(p.schemas.readAt) < schemaInterval {
		p.found = append(p.found, p.schemas.found...)
		return nil
	}
	before := len(p.found)
	if err := p.followRegistry(ctx); err != nil {
		p.add(pending, "schemas", everyTopic, "copying schemas: %v; 'mirror alter --schemas-from \"\"' stops that", err)
	}
	if p.copies {
		p.schemas.readAt = time.Now()
		p.schemas.found = slices.Clone(p.found[before:])
	}
	return nil
}

func (p *pass) followRegistry(ctx context.Context) error {
	here, err := p.host.options.Schemas.State(ctx)
	if err != nil {
		return err
	}
	subjects, err := p.readSubjects(ctx, here)
	if err != nil {
		return err
	}
	var unchecked []schema.Version
	for _, s := range subjects {
		unchecked = append(unchecked, s.unchecked...)
		if s.err != nil {
			p.add(pending, subjectPart(s.name), topicOfSubject(s.name, p.source), "subject %q: reading it in the source: %v", s.name, s.err)
		}
	}
	slices.SortStableFunc(unchecked, func(a, b schema.Version) int { return cmp.Compare(a.ID, b.ID) })
	p.importVersions(ctx, p.missingVersions(ctx, here, unchecked))
	for _, s := range subjects {
		if s.err == nil {
			p.followSubject(ctx, here, s)
		}
	}
	return nil
}

// readSubjects leaves out the subjects of promoted topics, which are this cluster's own.
func (p *pass) readSubjects(ctx context.Context, here *registry.State) ([]*sourceSubject, error) {
	source, err := p.conn.openRegistry()
	if err != nil {
		return nil, err
	}
	defer source.close()
	subjects, err := source.subjects(ctx)
	if err != nil {
		return nil, err
	}
	subjects = slices.DeleteFunc(subjects, func(s *sourceSubject) bool {
		topic := topicOfSubject(s.name, p.source)
		return slices.ContainsFunc(p.promoted, func(t *mirrorstate.Topic) bool { return t.Name == topic })
	})
	err = parallel.Each(ctx, len(subjects), subjectsAtOnce, func(i int) {
		s := subjects[i]
		equal := p.schemas.stillEqual(here, s.name)
		if p.thorough && p.asked(topicOfSubject(s.name, p.source)) { // a cutover takes nothing on trust
			equal = nil
		}
		s.err = source.read(ctx, s, equal)
	})
	return subjects, err
}

// missingVersions returns those that can be imported, and adds a finding for each that contradicts this registry.
func (p *pass) missingVersions(ctx context.Context, here *registry.State, versions []schema.Version) []schema.Version {
	var missing []schema.Version
	contradicted := map[schema.Reference]bool{}
	for _, v := range versions {
		has, err := p.host.options.Schemas.Has(ctx, here, v)
		switch {
		case has:
			p.schemas.setEqual(v)
		case errors.Is(err, registry.ErrConflict):
			contradicted[schema.Reference{Subject: v.Subject, Version: v.Version}] = true
			p.refuse(ctx, v, err)
		default:
			missing = append(missing, v)
		}
	}
	// Imported, a schema that refers to one of those would get another meaning under the source's id.
	return slices.DeleteFunc(missing, func(v schema.Version) bool {
		for _, r := range v.References {
			if contradicted[schema.Reference{Subject: r.Subject, Version: r.Version}] {
				p.refuse(ctx, v, fmt.Errorf("%w: it refers to version %d of subject %q, which differs here", registry.ErrConflict, r.Version, r.Subject))
				return true
			}
		}
		return false
	})
}

// importVersions goes through the versions again while that helps, since one may refer to a later one.
func (p *pass) importVersions(ctx context.Context, versions []schema.Version) {
	if !p.copies {
		p.noteMissing(versions)
		return
	}
	for len(versions) > 0 {
		var left []schema.Version
		var errs []error
		for _, v := range versions {
			if err := p.host.options.Schemas.Import(ctx, v); err != nil {
				left = append(left, v)
				errs = append(errs, err)
				continue
			}
			p.schemas.setEqual(v)
		}
		if len(left) == len(versions) {
			for i, v := range left {
				p.refuse(ctx, v, errs[i])
			}
			return
		}
		versions = left
	}
}

// noteMissing tells the versions that copying will bring from those that it has refused, whose ids are reserved.
func (p *pass) noteMissing(versions []schema.Version) {
	here, err := p.host.options.Schemas.Local()
	for _, v := range versions {
		topic := topicOfSubject(v.Subject, p.source)
		if err == nil && here.Reserved(v.ID) {
			p.add(refusalSeverity(topic, nil), subjectPart(v.Subject), topic, "%s is not copied: this registry has refused it, and 'mirror describe' says why", describeVersion(v))
		} else {
			p.add(pending, subjectPart(v.Subject), topic, "%s is not here yet", describeVersion(v))
		}
	}
}

// refuse adds a finding for a version that was not imported. Its id is reserved: otherwise a later registration here could take
// it, and the source's records would decode as something else.
func (p *pass) refuse(ctx context.Context, v schema.Version, cause error) {
	topic := topicOfSubject(v.Subject, p.source)
	severity := refusalSeverity(topic, cause)
	text := fmt.Sprintf("%s is not copied: %v", describeVersion(v), cause)
	if errors.Is(cause, registry.ErrConflict) {
		text += "; if the subject was registered again in the source, delete it here permanently"
	}
	if severity == pending {
		p.add(pending, subjectPart(v.Subject), topic, "%s", text)
		return
	}
	if p.copies {
		if err := p.host.options.Schemas.ReserveID(ctx, v.ID); err != nil {
			p.add(pending, subjectPart(v.Subject), everyTopic, "reserving schema id %d: %v", v.ID, err)
		}
	}
	p.add(severity, subjectPart(v.Subject), topic, "%s", text)
}

// refusalSeverity lets a refused schema hold up the topic of its subject. One that any topic may use holds them all up only if
// records could be misread; without it they fail to decode, which their consumers are told.
func refusalSeverity(topic string, cause error) severity {
	isConflict := errors.Is(cause, registry.ErrConflict)
	isFinal := cause == nil || isConflict || errors.Is(cause, schema.ErrNotFound) || errors.As(cause, new(*wire.Error))
	switch {
	case !isFinal:
		return pending
	case isConflict || topic != everyTopic:
		return blocking
	}
	return notice
}

func describeVersion(v schema.Version) string {
	return fmt.Sprintf("schema id %d (version %d of subject %q)", v.ID, v.Version, v.Subject)
}

// followSubject compares what a subject has beside the source's versions.
func (p *pass) followSubject(ctx context.Context, here *registry.State, s *sourceSubject) {
	part := subjectPart(s.name)
	topic := topicOfSubject(s.name, p.source)
	entries, _ := here.Entries(s.name, false) // none if the subject is not here
	for _, e := range entries {
		if !slices.Contains(s.numbers, e.Version) {
			p.add(notice, part, topic, "subject %q has a version %d here that the source does not have", s.name, e.Version)
		}
	}
	level := here.Effective(s.name).Compatibility
	switch {
	case !s.live || !s.level.Valid() || s.level == level:
	case !p.copies:
		p.add(notice, part, topic, "subject %q has the compatibility level %s here and %s in the source", s.name, level, s.level)
	default:
		if err := p.host.options.Schemas.SetConfig(ctx, s.name, s.level, nil); err != nil {
			p.add(notice, part, topic, "subject %q does not get the source's compatibility level %s: %v", s.name, s.level, err)
		}
	}
}
