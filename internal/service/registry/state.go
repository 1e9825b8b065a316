package registry

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"uuid"

	"github.com/tidemark-io/tidemark/internal/format/schema"
	"github.com/tidemark-io/tidemark/internal/format/schema/wire"
	"github.com/tidemark-io/tidemark/internal/meta"
)

// State is the registry at one moment. It is immutable. Its errors are [*wire.Error], unless stored data is corrupt.
type State struct {
	cache *schema.Cache

	commitVersion, appliedVersion uint64 // of the two pairs
	commit                        commitRecord
	applied                       uint64

	schemas  map[int32]*schemaRecord
	subjects map[string]subjectRecord
	versions map[string]uint64 // of the pairs behind both, so that the next state decodes only what has changed
	byGUID   map[uuid.UUID]int32
	byDigest map[uuid.UUID]int32
	lastID   int32
	bytes    int // of the pairs
}

// describes reports whether s is still the registry's state in view.
func (s *State) describes(view *meta.State) bool {
	commit, _ := view.Get(commitKey)
	applied, _ := view.Get(appliedKey)
	return commit.Version == s.commitVersion && applied.Version == s.appliedVersion
}

// pending reports whether the latest commit has yet to be applied.
func (s *State) pending() bool { return s.commit.Number != s.applied }

// next returns the state in view.
func (s *State) next(view *meta.State) (*State, error) {
	next := &State{
		cache: s.cache, schemas: make(map[int32]*schemaRecord, len(s.schemas)), subjects: make(map[string]subjectRecord, len(s.subjects)),
		versions: make(map[string]uint64, len(s.versions)), byGUID: map[uuid.UUID]int32{}, byDigest: map[uuid.UUID]int32{},
	}
	if pair, ok := view.Get(commitKey); ok {
		next.commitVersion = pair.Version
		if err := decodeRecord(commitKey, pair.Value, &next.commit); err != nil {
			return nil, err
		}
	}
	if pair, ok := view.Get(appliedKey); ok {
		next.appliedVersion = pair.Version
		if err := decodeRecord(appliedKey, pair.Value, &next.applied); err != nil {
			return nil, err
		}
	}
	for key, pair := range view.List(idPrefix) {
		id, err := strconv.ParseInt(strings.TrimPrefix(key, idPrefix), 10, 32)
		record := s.schemas[int32(id)]
		if err == nil && s.versions[key] != pair.Version {
			record = &schemaRecord{}
			err = decodeRecord(key, pair.Value, record)
		}
		if err != nil {
			return nil, err
		}
		next.addSchema(int32(id), record)
		next.versions[key] = pair.Version
		next.bytes += len(key) + len(pair.Value)
	}
	for key, pair := range view.List(subjectPrefix) {
		name := strings.TrimPrefix(key, subjectPrefix)
		record := s.subjects[name]
		if s.versions[key] != pair.Version {
			record = subjectRecord{}
			if err := decodeRecord(key, pair.Value, &record); err != nil {
				return nil, err
			}
		}
		next.subjects[name] = record
		next.versions[key] = pair.Version
		next.bytes += len(key) + len(pair.Value)
	}
	return next, nil
}

func (s *State) addSchema(id int32, record *schemaRecord) {
	s.schemas[id] = record
	s.lastID = max(s.lastID, id)
	if record.stored() {
		s.byGUID[record.GUID] = id
		s.byDigest[record.Digest] = id
	}
}

// Subjects returns the sorted names of the subjects that have a version. With deleted, soft-deleted versions count.
func (s *State) Subjects(deleted bool) []string {
	var names []string
	for name, record := range s.subjects {
		if slices.ContainsFunc(record.Versions, func(e Entry) bool { return deleted || !e.Deleted }) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// Entries returns a subject's versions in ascending order, with or without the soft-deleted ones. The caller owns them.
func (s *State) Entries(subject string, deleted bool) ([]Entry, error) {
	entries := s.entries(subject, deleted)
	if len(entries) == 0 {
		return nil, wire.Errorf(wire.SubjectNotFound, "Subject '%s' not found.", subject)
	}
	return entries, nil
}

func (s *State) entries(subject string, deleted bool) []Entry {
	return slices.DeleteFunc(slices.Clone(s.subjects[subject].Versions), func(e Entry) bool { return e.Deleted && !deleted })
}

// Entry returns one version of a subject, which may be [wire.Latest].
func (s *State) Entry(subject string, version int32, deleted bool) (Entry, error) {
	for _, e := range slices.Backward(s.subjects[subject].Versions) {
		if (deleted || !e.Deleted) && (version == wire.Latest || version == e.Version) {
			return e, nil
		}
	}
	if _, err := s.Entries(subject, deleted); err != nil {
		return Entry{}, err
	}
	return Entry{}, wire.Errorf(wire.VersionNotFound, "Version %d not found.", version)
}

// Uses returns the versions that have an id, sorted.
func (s *State) Uses(id int32, deleted bool) []wire.SubjectVersion {
	var uses []wire.SubjectVersion
	for name, record := range s.subjects {
		for _, e := range record.Versions {
			if e.ID == id && (deleted || !e.Deleted) {
				uses = append(uses, wire.SubjectVersion{Subject: name, Version: e.Version})
			}
		}
	}
	slices.SortFunc(uses, func(a, b wire.SubjectVersion) int {
		return cmp.Or(cmp.Compare(a.Subject, b.Subject), cmp.Compare(a.Version, b.Version))
	})
	return uses
}

// Referrers returns the sorted ids of the schemas that refer to a version, with or without those whose versions are all
// soft-deleted.
func (s *State) Referrers(subject string, version int32, deleted bool) []int32 {
	var ids []int32
	for _, record := range s.subjects {
		for _, e := range record.Versions {
			refers := func(r schema.Reference) bool { return r.Subject == subject && r.Version == version }
			if (deleted || !e.Deleted) && slices.ContainsFunc(s.schemas[e.ID].References, refers) {
				ids = append(ids, e.ID)
			}
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// IDOf returns the id of a GUID.
func (s *State) IDOf(guid uuid.UUID) (int32, error) {
	id, ok := s.byGUID[guid]
	if !ok {
		return 0, wire.Errorf(wire.SchemaNotFound, "Schema %s not found", guid)
	}
	return id, nil
}

// Schema returns the schema with an id.
func (s *State) Schema(id int32) (*schema.Schema, error) {
	record := s.schemas[id]
	if !record.stored() {
		return nil, wire.Errorf(wire.SchemaNotFound, "Schema %d not found", id)
	}
	if cached := s.cache.Get(id); cached != nil {
		return cached, nil
	}
	definition, err := record.definition()
	if err != nil {
		return nil, err
	}
	parsed, err := schema.Parse(definition, s.resolver(true))
	if err != nil {
		return nil, fmt.Errorf("the stored schema %d does not parse: %v", id, err) // not wrapped: the caller is not at fault
	}
	parsed.ID, parsed.GUID = id, record.GUID
	return s.cache.Add(parsed), nil
}

// Definition returns the definition and the GUID of the schema with an id. Unlike [State.Schema] it parses and caches nothing.
func (s *State) Definition(id int32) (schema.Definition, uuid.UUID, error) {
	record := s.schemas[id]
	if !record.stored() {
		return schema.Definition{}, uuid.Nil(), wire.Errorf(wire.SchemaNotFound, "Schema %d not found", id)
	}
	definition, err := record.definition()
	definition.Text = strings.TrimPrefix(definition.Text, "\uFEFF") // as parsing does
	return definition, record.GUID, err
}

func (s *State) resolver(deleted bool) schema.Resolver {
	return func(ref schema.Reference) (*schema.Schema, error) {
		e, err := s.Entry(ref.Subject, ref.Version, deleted)
		if err != nil {
			return nil, fmt.Errorf("%w: subject %q has no version %d: %w", schema.ErrInvalid, ref.Subject, ref.Version, schema.ErrNotFound)
		}
		return s.Schema(e.ID)
	}
}
