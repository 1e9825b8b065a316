package ingest

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/tidemark-io/tidemark/internal/placement/jobrecord"
	"github.com/tidemark-io/tidemark/internal/security/auth"
	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/table/tablejob"
	"github.com/tidemark-io/tidemark/meta"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Create defines an ingestion, which runs with the caller's rights from then on.
func (s *Service) Create(ctx context.Context, body protocol.CreateIngestion) (*protocol.Ingestion, error) {
	d, err := s.newDefinition(ctx, body)
	if err != nil {
		return nil, err
	}
	create := s.create
	if d.Topics != "" {
		create = s.createPattern
		s.warnOfUnorderedDeletes(ctx, *d, nil, nil)
	}
	if err := create(ctx, d, body.From); err != nil {
		return nil, err
	}
	created, err := s.describe(ctx, d)
	if err == nil && created.Warning == "" && d.Topics == "" {
		p, _ := s.progressOf(d) // describe has read it
		created.Warning = s.firstFlattenedWarning(ctx, *d, p.startPositions())
	}
	return created, err
}

func (s *Service) newDefinition(ctx context.Context, body protocol.CreateIngestion) (*definition, error) {
	d := &definition{
		IngestionSpec: body.IngestionSpec, Creator: s.o.Identities.Identify(auth.FromContext(ctx)), CreatedMs: s.o.Now().UnixMilli(),
	}
	d.normalize()
	if err := d.check(); err != nil {
		return nil, err
	}
	return d, s.o.CatchUp(ctx)
}

// create stores the new definition of one topic, if the caller has the rights that it will need.
func (s *Service) create(ctx context.Context, d *definition, from protocol.Place) error {
	if err := s.checkNew(ctx, d); err != nil {
		return err
	}
	if err := s.freeTableName(ctx, d); err != nil {
		return err
	}
	if err := s.checkSettings(ctx, d); err != nil {
		return err
	}
	topic, start, err := s.findStart(ctx, d, from)
	if err != nil {
		return err
	}
	if d.Parent == nil { // a member stays, so that its pattern shows why it fails
		if _, err := s.preview(ctx, *d, topic, start); err != nil {
			return err
		}
		s.warnOfUnorderedDeletes(ctx, *d, topic, start)
	}
	d.YieldsKeys = true
	d.KnowsEdits = s.o.Catalog.NotesEdits()
	s.o.Audit(ctx, "create ingestion", d.Name, d.auditDetail())
	return s.startAt(ctx, d, topic, start)
}

func (s *Service) checkNew(ctx context.Context, d *definition) error {
	return cmp.Or(d.authorize(ctx), s.checkAbsent(d))
}

// checkSettings compares a new definition with the tables, schemas and other ingestions that there are.
func (s *Service) checkSettings(ctx context.Context, d *definition) error {
	if err := s.checkTables(ctx, d); err != nil {
		return err
	}
	return cmp.Or(s.checkEpoch(d), s.checkSubject(ctx, d), s.checkChoices(d), s.checkOptions(d), s.checkCollisions(ctx, d, s.otherTopics(d)))
}

func (s *Service) checkAbsent(d *definition) error {
	if _, exists := s.o.Meta.View().Get(d.key()); exists {
		return fmt.Errorf("ingestion %q %w", d.Name, tablecatalog.ErrExists)
	}
	return nil
}

// findStart returns the topic that now has the name, and the positions of a place in it.
func (s *Service) findStart(ctx context.Context, d *definition, from protocol.Place) (*meta.Topic, []position, error) {
	topic, ok := s.o.Meta.View().Topic(d.Topic)
	if !ok {
		return nil, nil, fmt.Errorf("topic %.300q %w", d.Topic, tablecatalog.ErrNotFound)
	}
	if err := s.checkFeedback(d); err != nil {
		return nil, nil, err
	}
	start, err := s.resolve(ctx, d, topic, from)
	return topic, start, err
}

// startAt stores a definition with a new source.
func (s *Service) startAt(ctx context.Context, d *definition, topic *meta.Topic, start []position) error {
	previous := *d
	*d = definition{
		Record: d.Record, IngestionSpec: d.IngestionSpec, Creator: d.Creator, CreatedMs: d.CreatedMs, Parent: d.Parent,
		TopicID: topic.ID, YieldsKeys: d.YieldsKeys, ErrorsBase: d.ErrorsBase, KnowsEdits: d.KnowsEdits,
	}
	if t, err := s.o.Catalog.Table(d.Table); err == nil {
		d.bindToExisting(t)
	}
	obsolete := s.succeed(ctx, d, &previous, start)
	if err := s.noteEarlierRows(ctx, d); err != nil {
		return err
	}
	if err := s.storeWithSource(ctx, d, start); err != nil {
		return err
	}
	return jobrecord.Remove(ctx, s.o.Meta, obsolete...)
}

// storeWithSource gives a definition a new source and stores both.
func (s *Service) storeWithSource(ctx context.Context, d *definition, start []position) error {
	if err := s.o.Prepare(ctx); err != nil {
		return err
	}
	if err := s.checkLevel(d); err != nil {
		return err
	}
	d.Source = rand.Uint64()
	first := progress{Positions: start}
	first.markStarts(s.o.Now())
	return s.storeWithKey(ctx, d, d.progressKey(), jobrecord.Encode(first))
}

// storeWithKey stores a new key, and then the definition that refers to it.
func (s *Service) storeWithKey(ctx context.Context, d *definition, key string, value []byte) error {
	if _, err := s.o.Meta.Do(ctx, meta.PutKv{Key: key, Value: value}); err != nil {
		return err
	}
	err := s.store(ctx, d)
	if errors.Is(err, errChanged) { // after any other error, the definition may be stored
		return cmp.Or(jobrecord.Remove(ctx, s.o.Meta, key), err)
	}
	return err
}

// remove deletes a definition and its sources.
func (s *Service) remove(ctx context.Context, d *definition) error {
	if err := s.noteSharedRows(ctx, d); err != nil {
		return err
	}
	return jobrecord.Remove(ctx, s.o.Meta, append([]string{d.key()}, d.sourceKeys()...)...)
}

var errChanged = tablejob.Conflict("the ingestion was changed at the same time; try again")

// store replaces a definition, unless it has changed since it was loaded.
func (s *Service) store(ctx context.Context, d *definition) error {
	s.applyLevel(d)
	return jobrecord.Save(ctx, s.o.Meta, d.key(), d, errChanged)
}

// applyLevel gives a definition the strict rules while some node of the cluster has no others.
func (s *Service) applyLevel(d *definition) {
	d.Strict = d.Strict || s.o.Catalog.CheckWidening() != nil
	d.Flexible = !d.Strict
}

// change applies an action of a user to a definition, and then to each member of a pattern, whatever becomes of the others.
func (s *Service) change(ctx context.Context, name, action string, apply func(*definition) error) (d *definition, err error) {
	err = s.o.Update(ctx, action, func() (edit tablejob.Edit, err error) {
		if d, err = s.find(ctx, name); err != nil {
			return edit, err
		}
		if d.Topics == "" { // whoever sees a pattern may change it
			err = cmp.Or(d.authorize(ctx), d.checkNoRefill())
		}
		return tablejob.Edit{Name: d.Name, Detail: d.auditDetail(), Store: func() error { return apply(d) }}, err
	})
	if err != nil {
		return nil, err
	}
	var failures []error
	for _, member := range d.members(s.o.Meta.View()) {
		_, err := s.change(ctx, member, action, apply)
		if _, exists := s.o.Meta.View().Get(definitionPrefix + member); exists && err != nil {
			failures = append(failures, fmt.Errorf("%s: %w", member, err))
		}
	}
	return d, errors.Join(failures...)
}

func (s *Service) changeAndDescribe(ctx context.Context, name, action string, apply func(*definition) error) (*protocol.Ingestion, error) {
	d, err := s.change(ctx, name, action, apply)
	if err != nil {
		return nil, err
	}
	return s.describe(ctx, d)
}

// Pause stops an ingestion until it is resumed.
func (s *Service) Pause(ctx context.Context, body protocol.Named) (*protocol.Ingestion, error) {
	return s.changeAndDescribe(ctx, body.Name, "pause ingestion", func(d *definition) error {
		if d.Paused {
			return nil
		}
		d.Paused = true
		d.Obstacle = nil
		return s.store(ctx, d)
	})
}

// Resume continues an ingestion, or starts it again at a place.
func (s *Service) Resume(ctx context.Context, body protocol.ResumeIngestion) (*protocol.Ingestion, error) {
	return s.changeAndDescribe(ctx, body.Name, "resume ingestion", func(d *definition) error {
		switch {
		case body.Skip && body.From != nil:
			return invalid("skip does not go with from")
		case d.Topics != "" && (body.Skip || body.From != nil):
			return invalid("skip and from apply to the ingestion of one topic, such as %s", memberName(d.Name, "TOPIC"))
		case body.From != nil:
			if err := d.checkNotRefilled(s.o.Meta.View()); err != nil {
				return err
			}
			topic, start, err := s.findStart(ctx, d, *body.From)
			if err != nil {
				return err
			}
			return s.startAt(ctx, d, topic, start)
		case body.Skip:
			if err := s.skip(d); err != nil {
				return err
			}
		}
		if d.Obstacle != nil {
			d.Obstacle.Reason = "" // which may quote the record
		}
		d.Paused = false
		return s.store(ctx, d)
	})
}

// Alter changes the settings of an ingestion. Its position and its creator stay.
func (s *Service) Alter(ctx context.Context, body protocol.AlterIngestion) (*protocol.Ingestion, error) {
	return s.changeAndDescribe(ctx, body.Name, "alter ingestion", func(d *definition) error {
		if err := d.set(body.Set); err != nil {
			return err
		}
		if err := s.checkAltered(ctx, d, body.Set); err != nil {
			return err
		}
		return s.store(ctx, d)
	})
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
	d.IngestionSpec = spec
	d.normalize()
	return d.check()
}

// checkAltered checks what has changed as for a new definition. The table may have moved away from the rest since.
func (s *Service) checkAltered(ctx context.Context, d *definition, changes map[string]json.RawMessage) error {
	changed := *d
	if changes["schema"] == nil {
		changed.Schema = protocol.Schema{}
	}
	if changes["options"] == nil {
		changed.Options = protocol.Options{}
	}
	if err := cmp.Or(s.checkLevel(d), s.checkEpoch(d)); err != nil {
		return err
	}
	if changes["strict"] != nil && !d.Strict { // it would be set again in silence
		if err := s.requireWidening("giving up the strict rules"); err != nil {
			return err
		}
	}
	if d.TableID == 0 || changes["format"] != nil {
		if err := s.checkOptions(d); err != nil {
			return err
		}
	}
	if err := s.checkSubject(ctx, d); err != nil || d.Topics != "" {
		return err
	}
	return cmp.Or(s.checkTables(ctx, &changed), s.checkChoices(d))
}

// Delete removes an ingestion. Buckets then refuse its batches, and forget its positions.
func (s *Service) Delete(ctx context.Context, body protocol.Named) (struct{}, error) {
	_, err := s.change(ctx, body.Name, "delete ingestion", func(d *definition) error {
		if s.wouldReturn(d) {
			return invalid("ingestion %q would create it again and store all records twice; pause it instead", d.Parent.Name)
		}
		return s.retire(ctx, d)
	})
	return struct{}{}, err
}

func (d *definition) auditDetail() string {
	return fmt.Sprintf("topic %s, table %s", cmp.Or(d.Topic, d.Topics), d.Table)
}
