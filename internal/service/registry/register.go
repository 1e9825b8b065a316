package registry

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
	"uuid"

	"github.com/tidemark-io/tidemark/internal/format/schema"
	"github.com/tidemark-io/tidemark/internal/format/schema/wire"
)

// Limits. Every node holds the whole registry in memory.
const (
	maxSubjectBytes  = 480
	maxVersions      = 2000 // of a subject; deleting them all is one commit
	maxContractBytes = 64 << 10
	maxStoredBytes   = 64 << 20
)

// ErrConflict matches the error for an import whose id, GUID or version means another schema here.
var ErrConflict error = &wire.Error{Code: wire.NotPermitted, Message: "the import conflicts with the registry"}

func checkSubject(name string) error {
	switch {
	case name == "" || name == "." || name == ".." || len(name) > maxSubjectBytes || !utf8.ValidString(name) || strings.ContainsFunc(name, unicode.IsControl):
		return wire.Errorf(wire.InvalidSubject, "a subject's name is 1 to %d bytes of UTF-8 without control characters, and not . or ..", maxSubjectBytes)
	case strings.HasPrefix(name, ":."):
		return wire.Errorf(wire.InvalidSubject, "the subject %q names a context, and this registry has only the default one", name)
	}
	return nil
}

// parse parses a caller's definition. With deleted, it may refer to soft-deleted versions.
func (r *Registry) parse(ctx context.Context, s *State, d schema.Definition, deleted bool) (*schema.Schema, error) {
	if len(d.Metadata)+len(d.RuleSet) > maxContractBytes {
		return nil, fmt.Errorf("%w: metadata and ruleSet may have %d bytes", schema.ErrTooLarge, maxContractBytes)
	}
	d.References = slices.Clone(d.References)
	for i, ref := range d.References {
		if e, err := s.Entry(ref.Subject, ref.Version, deleted); err == nil {
			d.References[i].Version = e.Version // in place of "latest"
		}
	}
	done, err := r.waitToParse(ctx, d.Cost() > largeBytes || len(d.References) > 0)
	if err != nil {
		return nil, err
	}
	defer done()
	return schema.ParseWithin(d, s.resolver(deleted), r.parseBytes)
}

// ErrBusy means that other schemas were being parsed or compared for as long as a call may wait. Nothing has changed.
var ErrBusy = errors.New("the registry is busy checking other schemas; try again")

// waitToParse waits for a turn to parse or compare schemas. What may take much memory has its turn alone.
func (r *Registry) waitToParse(ctx context.Context, large bool) (done func(), err error) {
	turns, bytes := int64(1), int64(largeBytes)
	if large {
		turns, bytes = maxParsers, r.parseBytes
	}
	ctx, cancel := context.WithTimeout(ctx, requestTime)
	defer cancel()
	err = r.parsing.Acquire(ctx, turns)
	if errors.Is(err, context.DeadlineExceeded) {
		err = fmt.Errorf("%w: %w", ErrBusy, err)
	}
	if err != nil {
		return nil, err
	}
	r.parsingBytes.Add(bytes)
	return func() {
		r.parsingBytes.Add(-bytes)
		r.parsing.Release(turns)
	}, nil
}

// match returns the newest version of a subject that has the schema. Metadata and rules are compared only if wanted has them.
func (s *State) match(subject string, wanted *schema.Schema, deleted bool) (Entry, bool) {
	agrees := func(wanted, stored []byte) bool { return wanted == nil || bytes.Equal(wanted, stored) }
	for _, e := range slices.Backward(s.entries(subject, deleted)) {
		record := s.schemas[e.ID]
		if record.Fingerprint != uuid.UUID(wanted.Fingerprint()) {
			continue
		}
		stored, err := record.definition()
		if err == nil && agrees(wanted.Metadata, stored.Metadata) && agrees(wanted.RuleSet, stored.RuleSet) {
			return e, true
		}
	}
	return Entry{}, false
}

// Lookup returns the version of a subject that has a schema, in any spelling.
func (r *Registry) Lookup(ctx context.Context, s *State, subject string, d schema.Definition, deleted bool) (Entry, error) {
	if _, err := s.Entries(subject, deleted); err != nil {
		return Entry{}, err
	}
	parsed, err := r.parse(ctx, s, d, deleted)
	if err != nil {
		return Entry{}, err
	}
	e, found := s.match(subject, parsed, deleted)
	if !found {
		return e, cmp.Or(parsed.Flaw, error(wire.Errorf(wire.SchemaNotFound, "Schema not found")))
	}
	return e, nil
}

// Check returns why a schema may not follow one version of a subject, at the subject's level of compatibility. With version 0 it
// is compared as a registration would be.
func (r *Registry) Check(ctx context.Context, s *State, subject string, version int32, d schema.Definition) ([]string, error) {
	parsed, err := r.parse(ctx, s, d, false)
	if err != nil {
		return nil, err
	}
	_, registered := s.match(subject, parsed, false)
	if !registered && parsed.Flaw != nil {
		return nil, parsed.Flaw
	}
	if version == 0 || (version == wire.Latest && len(s.entries(subject, false)) == 0) {
		if registered {
			return nil, nil
		}
		return r.problems(ctx, s, subject, parsed, s.predecessors(subject))
	}
	e, err := s.Entry(subject, version, false)
	if err != nil {
		return nil, err
	}
	return r.problems(ctx, s, subject, parsed, []Entry{e})
}

// predecessors returns the versions that a new one must be compatible with.
func (s *State) predecessors(subject string) []Entry {
	entries := s.entries(subject, false)
	if len(entries) == 0 || s.Effective(subject).Compatibility.Transitive() {
		return entries
	}
	return entries[len(entries)-1:]
}

// problems returns those with the newest of the earlier versions that has any.
func (r *Registry) problems(ctx context.Context, s *State, subject string, next *schema.Schema, earlier []Entry) ([]string, error) {
	done, err := r.waitToParse(ctx, next.Cost() > largeBytes || len(next.References) > 0)
	if err != nil {
		return nil, err
	}
	defer done()
	level := s.Effective(subject).Compatibility
	for _, e := range slices.Backward(earlier) {
		old, err := s.Schema(e.ID)
		if err != nil {
			return nil, err
		}
		problems := level.Check(ctx, next, old)
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		for i, p := range problems {
			problems[i] = fmt.Sprintf("version %d, %s: %s", e.Version, level, p)
		}
		if len(problems) > 0 {
			return problems, nil
		}
	}
	return nil, nil
}

// Register makes v.Definition a version of v.Subject unless it is one, and returns that version and whether it is new. v.ID and
// v.GUID are for a subject in import mode. v.Version, if positive, must otherwise be the next. It waits for other changes, which
// [Registry.Lookup] does not.
func (r *Registry) Register(ctx context.Context, v schema.Version, normalize bool) (e Entry, added bool, err error) {
	if err := checkSubject(v.Subject); err != nil {
		return e, false, err
	}
	err = r.change(ctx, func(ctx context.Context, s *State) (writes []write, err error) {
		switch mode := s.Effective(v.Subject).Mode; {
		case mode == Import && v.ID > 0:
			e, writes, err = r.planImport(ctx, s, v)
		case mode == ReadWrite && v.ID <= 0:
			e, writes, err = r.planRegister(ctx, s, v, normalize)
		case v.ID > 0:
			err = wire.Errorf(wire.NotPermitted, "Subject %s is not in import mode, so the registry chooses the id", v.Subject)
		default:
			err = wire.Errorf(wire.NotPermitted, "Subject %s is in %s mode, not in read-write mode", v.Subject, mode)
		}
		added = len(writes) > 0
		return writes, err
	})
	return e, added, err
}

func (r *Registry) planRegister(ctx context.Context, s *State, v schema.Version, normalize bool) (Entry, []write, error) {
	parsed, err := r.parse(ctx, s, v.Definition, false)
	if err != nil {
		return Entry{}, nil, err
	}
	if err := s.inheritContract(v.Subject, parsed); err != nil {
		return Entry{}, nil, err
	}
	e, found := s.match(v.Subject, parsed, false)
	if found && (v.Version <= 0 || v.Version == e.Version) {
		return e, nil, nil
	}
	e = Entry{Version: s.subjects[v.Subject].nextVersion(), ID: s.byDigest[digestOf(parsed)]}
	if parsed.Flaw != nil && e.ID == 0 { // a schema that is stored already may join other subjects
		return e, nil, parsed.Flaw
	}
	if v.Version > 0 && v.Version != e.Version {
		return e, nil, wire.Errorf(wire.InvalidSchema, "the next version of subject %q is %d, not %d", v.Subject, e.Version, v.Version)
	}
	problems, err := r.problems(ctx, s, v.Subject, parsed, s.predecessors(v.Subject))
	if err != nil {
		return e, nil, err
	}
	if len(problems) > 0 {
		return e, nil, wire.Errorf(wire.Incompatible, "Schema being registered is incompatible with an earlier schema for subject %q: %s",
			v.Subject, strings.Join(problems, "; "))
	}
	var record *schemaRecord
	if e.ID == 0 {
		definition := parsed.Definition
		if normal := parsed.Normalized(); (normalize || *s.Effective(v.Subject).Normalize) && len(normal.Text) <= schema.MaxTextBytes {
			definition = normal
		}
		e.ID, err = r.newID(s, digestOf(parsed))
		if err != nil {
			return e, nil, err
		}
		record = newSchemaRecord(parsed, definition)
	}
	writes, err := s.planVersion(v.Subject, e, record)
	return e, writes, err
}

// inheritContract gives a new schema the metadata and rules of the latest version unless it has its own, so that a producer which
// knows of no rules does not remove them.
func (s *State) inheritContract(subject string, next *schema.Schema) error {
	entries := s.entries(subject, false)
	if len(entries) == 0 {
		return nil
	}
	latest, err := s.Schema(entries[len(entries)-1].ID)
	if err != nil {
		return err
	}
	if next.Metadata == nil {
		next.Metadata = latest.Metadata
	}
	if next.RuleSet == nil {
		next.RuleSet = latest.RuleSet
	}
	return nil
}

// planVersion returns the writes that add a version, and its schema unless that is nil.
func (s *State) planVersion(subject string, e Entry, record *schemaRecord) ([]write, error) {
	next := s.subjects[subject].with(e)
	if len(next.Versions) > maxVersions || e.Version <= 0 {
		return nil, wire.Errorf(wire.NotPermitted, "subject %q has too many versions (the limit is %d); delete some permanently", subject, maxVersions)
	}
	if err := s.checkCapacity(); err != nil {
		return nil, err
	}
	var writes []write
	if record != nil {
		writes = append(writes, newWrite(idKey(e.ID), record))
	}
	return append(writes, newWrite(subjectPrefix+subject, next)), nil
}

func (s *State) checkCapacity() error {
	if s.bytes > maxStoredBytes {
		return wire.Errorf(wire.NotPermitted, "the registry holds its limit of %d MiB; delete subjects permanently", maxStoredBytes>>20)
	}
	return nil
}

// Import adds a version of another registry with its id, whatever the mode, the level of compatibility and its flaws. Repeating it
// changes at most whether the version is soft-deleted. The error matches [schema.ErrNotFound] if a reference is not here yet, and
// [ErrConflict].
func (r *Registry) Import(ctx context.Context, v schema.Version) error {
	if err := checkSubject(v.Subject); err != nil {
		return err
	}
	if v.ID <= 0 {
		return wire.Errorf(wire.InvalidSchema, "a schema id is positive, not %d", v.ID)
	}
	return r.change(ctx, func(ctx context.Context, s *State) ([]write, error) {
		_, writes, err := r.planImport(ctx, s, v)
		return writes, err
	})
}

func (r *Registry) planImport(ctx context.Context, s *State, v schema.Version) (Entry, []write, error) {
	e := Entry{Version: v.Version, ID: v.ID, Deleted: v.Deleted}
	parsed, err := r.parse(ctx, s, v.Definition, true)
	if err != nil {
		return e, nil, err
	}
	present := s.schemas[v.ID]
	if present != nil && !s.Reserved(v.ID) && present.Digest != digestOf(parsed) {
		return e, nil, fmt.Errorf("%w: id %d means or meant another schema", ErrConflict, v.ID)
	}
	if other, taken := s.byGUID[v.GUID]; taken && s.schemas[other].Fingerprint != uuid.UUID(parsed.Fingerprint()) {
		return e, nil, fmt.Errorf("%w: GUID %s means another schema", ErrConflict, v.GUID)
	}
	subject := s.subjects[v.Subject]
	if e.Version <= 0 {
		e.Version = subject.nextVersion()
		if i := slices.IndexFunc(subject.Versions, func(old Entry) bool { return old.ID == e.ID && !old.Deleted }); i >= 0 {
			e.Version = subject.Versions[i].Version
		}
	}
	old, err := s.Entry(v.Subject, e.Version, true)
	switch {
	case err != nil:
	case old == e:
		return e, nil, nil
	case old.ID != e.ID:
		return e, nil, fmt.Errorf("%w: version %d of subject %q has id %d, not %d", ErrConflict, e.Version, v.Subject, old.ID, e.ID)
	}
	var record *schemaRecord
	if !present.stored() {
		record = newSchemaRecord(parsed, parsed.Definition)
		if v.GUID != uuid.Nil() {
			record.GUID = v.GUID
		}
	}
	writes, err := s.planVersion(v.Subject, e, record)
	return e, writes, err
}
