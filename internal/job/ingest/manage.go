package ingest

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/job/jobs"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Create defines an ingestion, which runs with the caller's rights from then on.
func (s *Service) Create(ctx context.Context, body protocol.CreateIngestion) (*protocol.Ingestion, error) {
	d, err := s.newDefinition(ctx, body)
	if err != nil {
		return nil, err
	}
	create := s.starter.create
	if d.Topics != "" {
		create = s.starter.createPattern
		s.checker.warnOfUnorderedDeletes(ctx, *d, nil, nil)
	}
	if err := create(ctx, d, body.From); err != nil {
		return nil, err
	}
	created, err := s.describe(ctx, d)
	if err == nil && created.Warning == "" && d.Topics == "" {
		p, _ := s.progresses.of(d) // describe has read it
		created.Warning = s.checker.firstFlattenedWarning(ctx, *d, p.startPositions())
	}
	return created, err
}

// Check fails as [Service.Create] would, and changes nothing.
func (s *Service) Check(ctx context.Context, body protocol.CreateIngestion) (result protocol.IngestionCheck, err error) {
	d, err := s.newDefinition(ctx, body)
	if err != nil {
		return result, err
	}
	if d.Topics != "" {
		members, err := s.starter.checkNewPattern(ctx, d, body.From)
		for _, member := range members {
			result.Topics = append(result.Topics, member.Topic)
		}
		return result, err
	}
	if err := s.checker.checkNew(ctx, d); err != nil {
		return result, err
	}
	if _, err := s.errorsTables.planFreeName(ctx, d); err != nil {
		return result, err
	}
	if err := s.checker.checkSettings(ctx, d); err != nil {
		return result, err
	}
	topic, start, err := s.starter.findStart(ctx, d, body.From)
	if err != nil {
		return result, err
	}
	s.checker.warnOfUnorderedDeletes(ctx, *d, topic, start)
	result, err = s.checker.preview(ctx, *d, topic, start)
	d.TopicID = topic.ID
	result.Warning = cmp.Or(result.Warning, s.checker.compactionWarning(d), s.checker.firstFlattenedWarning(ctx, *d, start),
		s.checker.previewExisting(ctx, *d, start))
	return result, err
}

// Permits reports whether the caller may pause, resume, replay and alter an ingestion, and whether it may delete it. It logs no denial.
func (s *Service) Permits(ctx context.Context, name string) (mayChange, mayDelete bool) {
	d, err := s.definitions.findKnown(ctx, name)
	if err != nil {
		return false, false
	}
	hasRights := auth.Allowed(ctx, auth.Read, auth.Topic(d.Topic)) && auth.Allowed(ctx, auth.Write, auth.Topic(d.Table))
	mayChange = d.Topics != "" || (hasRights && d.checkNoRefill() == nil)
	return mayChange, mayChange && !s.definitions.wouldReturn(d)
}

// CheckAhead returns what would keep the caller from creating an ingestion of a topic that does not exist yet.
func (s *Service) CheckAhead(ctx context.Context, spec protocol.IngestionSpec) error {
	d := &definition{IngestionSpec: spec}
	d.normalize()
	if err := d.checkGiven(); err != nil {
		return err
	}
	if err := s.o.CatchUp(ctx); err != nil {
		return err
	}
	if err := cmp.Or(d.authorize(ctx), s.definitions.checkAbsent(d), s.checker.checkTables(ctx, d), s.checker.checkOptions(d)); err != nil {
		return err
	}
	if t := s.definitions.tableOf(d); t != nil && s.o.Catalog.IsView(t.ID) {
		return invalid("table %q is a view, so its query decides its rows", t.Name)
	}
	return s.o.Prepare(ctx)
}

func (s *Service) newDefinition(ctx context.Context, body protocol.CreateIngestion) (*definition, error) {
	d := &definition{
		IngestionSpec: body.IngestionSpec, Creator: s.o.Identities.Identify(auth.FromContext(ctx)), CreatedMs: s.o.Now().UnixMilli(),
	}
	d.normalize()
	if err := d.checkGiven(); err != nil {
		return nil, err
	}
	if _, options, err := convert.BestTable(d.IngestionSpec); err == nil { // which has a key if Debezium's events will bring one
		tableservice.WarnOfRetention(ctx, d.Table, options)
	}
	if err := s.o.CatchUp(ctx); err != nil {
		return nil, err
	}
	return d, s.definitions.excludeFormerPaths(d, nil)
}

func (s *Service) newLifecycle() *jobs.Lifecycle[*definition, *protocol.Ingestion] {
	return &jobs.Lifecycle[*definition, *protocol.Ingestion]{
		Kind: "ingestion", Find: s.definitions.findToChange, Store: s.definitions.store, Describe: s.describe,
		Audit: func(ctx context.Context, action string, d *definition) {
			s.o.Audit(ctx, action, d.Name, d.auditDetail())
		},
		Members: func(d *definition) []string { return d.members(s.o.Meta.View()) },
	}
}

// SetPaused implements [jobs.Definition].
func (d *definition) SetPaused(isPaused bool) (mustStore bool) {
	switch {
	case isPaused && d.Paused: // a record that has paused it can still be skipped
		return false
	case isPaused:
		d.Obstacle = nil
	case d.Obstacle != nil:
		d.Obstacle.Reason = "" // which may quote the record
	}
	d.Paused = isPaused
	return true
}

// Pause stops an ingestion until it is resumed.
func (s *Service) Pause(ctx context.Context, body protocol.Named) (*protocol.Ingestion, error) {
	return s.lifecycle.Pause(ctx, body.Name)
}

// Resume continues an ingestion, or starts it again at a place.
func (s *Service) Resume(ctx context.Context, body protocol.ResumeIngestion) (*protocol.Ingestion, error) {
	if body.From != nil {
		return s.restart(ctx, body)
	}
	return s.lifecycle.Resume(ctx, body.Name, func(d *definition) error {
		if err := d.checkResume(body); err != nil || !body.Skip {
			return err
		}
		return s.skip(d)
	})
}

func (s *Service) restart(ctx context.Context, body protocol.ResumeIngestion) (*protocol.Ingestion, error) {
	return s.lifecycle.Do(ctx, "resume", body.Name, func(ctx context.Context, d *definition) error {
		if err := cmp.Or(d.checkResume(body), d.checkNotRefilled(s.o.Meta.View())); err != nil {
			return err
		}
		topic, start, err := s.starter.findStart(ctx, d, *body.From)
		if err != nil {
			return err
		}
		return s.starter.startAt(ctx, d, topic, start)
	})
}

func (d *definition) checkResume(body protocol.ResumeIngestion) error {
	switch {
	case body.Skip && body.From != nil:
		return invalid("skip does not go with from")
	case d.Topics != "" && (body.Skip || body.From != nil):
		return invalid("skip and from apply to the ingestion of one topic, such as %s", memberName(d.Name, "TOPIC"))
	}
	return nil
}

// Alter changes the settings of an ingestion. Its position stays, and so does its creator unless the caller takes it over.
func (s *Service) Alter(ctx context.Context, body protocol.AlterIngestion) (*protocol.Ingestion, error) {
	return s.lifecycle.Alter(ctx, body.Name, func(d *definition) error {
		if body.TakeOver {
			if err := d.checkNotRefilled(s.o.Meta.View()); err != nil {
				return err
			}
			d.Creator = s.o.Identities.Identify(auth.FromContext(ctx))
		}
		former := d.IngestionSpec
		if !body.TakeOver || len(body.Set) > 0 {
			if err := d.set(body.Set); err != nil {
				return err
			}
		}
		if err := s.definitions.excludeFormerPaths(d, former.Exclude); err != nil {
			return err
		}
		if err := s.checker.checkAltered(ctx, d, body.Set); err != nil {
			return err
		}
		if isRemembered := s.definitions.rememberSettings(d, former); !isRemembered {
			return s.checkNoErrorsToOrder(d)
		}
		return nil
	})
}

// OwnedBy implements [jobs.Owners]. It leaves out the ingestions that belong to another one of that user.
func (s *Service) OwnedBy(principal string) (owned []string, err error) {
	all := s.definitions.index().byName
	isOwned := func(d *definition) bool { return d != nil && d.Creator.Stored && d.Creator.Principal == principal }
	for _, name := range slices.Sorted(maps.Keys(all)) {
		d := all[name]
		if isOwned(d) && d.Refills == "" && (d.Parent == nil || !isOwned(all[d.Parent.Name])) {
			owned = append(owned, fmt.Sprintf("ingestion %q", name))
		}
	}
	return owned, nil
}

var fixedSettings = []string{"name", "topic", "topics", "table"}

// set replaces settings by the names that they have in JSON, so that every setting can be altered.
func (d *definition) set(changes map[string]json.RawMessage) error {
	if len(changes) == 0 {
		return invalid("there is nothing to alter")
	}
	settings := settingsOf(d.IngestionSpec)
	for _, name := range slices.Sorted(maps.Keys(changes)) {
		isName := func(fixed string) bool { return strings.EqualFold(name, fixed) } // as encoding/json matches
		if slices.ContainsFunc(fixedSettings, isName) {
			return invalid("%.100q cannot be altered; another topic or table needs a new ingestion", name)
		}
		settings[name] = changes[name]
	}
	var spec protocol.IngestionSpec
	decoder := json.NewDecoder(bytes.NewReader(jobrecord.Encode(settings)))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&spec); err != nil {
		return invalid("bad setting: %v", err)
	}
	if d.TableID != 0 {
		d.LeftOut = convert.FormerlyLeftOut(d.LeftOut, d.IngestionSpec, spec)
	}
	d.IngestionSpec = spec
	d.normalize()
	return d.checkGiven()
}

// Delete removes an ingestion. Buckets then refuse its batches, and forget its positions.
func (s *Service) Delete(ctx context.Context, body protocol.Named) (struct{}, error) {
	_, err := s.lifecycle.Delete(ctx, body.Name, func(ctx context.Context, d *definition) error {
		if s.definitions.wouldReturn(d) {
			return invalid("ingestion %q would create it again and store all records twice; pause it instead", d.Parent.Name)
		}
		return s.starter.retire(ctx, d)
	})
	return struct{}{}, err
}

func (d *definition) auditDetail() string {
	return fmt.Sprintf("topic %s, table %s", cmp.Or(d.Topic, d.Topics), d.Table)
}
