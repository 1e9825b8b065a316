package registry

import (
	"context"
	"maps"
	"slices"

	"github.com/tidemark-io/tidemark/internal/format/schema/wire"
)

// DeleteSubject soft-deletes a subject's versions, or removes them for good once all are soft-deleted. It returns their numbers.
func (r *Registry) DeleteSubject(ctx context.Context, subject string, permanent bool) (versions []int32, err error) {
	err = r.change(ctx, func(_ context.Context, s *State) ([]write, error) {
		all, err := s.Entries(subject, true)
		live := s.entries(subject, false)
		switch {
		case err != nil:
			return nil, err
		case permanent && len(live) > 0:
			return nil, wire.Errorf(wire.SubjectNotSoftDeleted, "Subject '%s' was not deleted first before being permanently deleted", subject)
		case !permanent && len(live) == 0:
			return nil, wire.Errorf(wire.SubjectSoftDeleted, "Subject '%s' was soft deleted. Set permanent=true to delete permanently", subject)
		case !permanent:
			all = live
		}
		versions = nil
		for _, e := range all {
			versions = append(versions, e.Version)
		}
		return s.planDelete(subject, versions, permanent)
	})
	return versions, err
}

// DeleteVersion soft-deletes a version, which may be [wire.Latest], or removes a soft-deleted one for good. It returns its number.
func (r *Registry) DeleteVersion(ctx context.Context, subject string, version int32, permanent bool) (deleted int32, err error) {
	err = r.change(ctx, func(_ context.Context, s *State) ([]write, error) {
		e, err := s.Entry(subject, version, permanent || version != wire.Latest)
		switch {
		case err != nil:
			return nil, err
		case permanent && !e.Deleted:
			return nil, wire.Errorf(wire.VersionNotSoftDeleted, "Subject '%s' Version %d was not deleted first before being permanently deleted", subject, e.Version)
		case !permanent && e.Deleted:
			return nil, wire.Errorf(wire.VersionSoftDeleted, "Subject '%s' Version %d was soft deleted. Set permanent=true to delete permanently", subject, e.Version)
		}
		deleted = e.Version
		return s.planDelete(subject, []int32{e.Version}, permanent)
	})
	return deleted, err
}

// planDelete returns the writes that delete versions, which are sorted.
func (s *State) planDelete(subject string, versions []int32, permanent bool) ([]write, error) {
	if err := s.checkWritable(subject); err != nil {
		return nil, err
	}
	goes := func(name string, version int32) bool {
		_, listed := slices.BinarySearch(versions, version)
		return name == subject && listed
	}
	unused := map[int32]bool{}
	next := subjectRecord{Settings: s.subjects[subject].Settings}
	for _, e := range s.subjects[subject].Versions {
		if goes(subject, e.Version) && permanent {
			unused[e.ID] = true
			continue
		}
		e.Deleted = e.Deleted || goes(subject, e.Version)
		next.Versions = append(next.Versions, e)
	}
	for name, record := range s.subjects {
		for _, e := range record.Versions {
			if goes(name, e.Version) {
				continue
			}
			delete(unused, e.ID)
			// A soft-deleted schema is still read by id, so its references must stay, if only soft-deleted.
			for _, ref := range s.schemas[e.ID].References {
				if goes(ref.Subject, ref.Version) && (permanent || !e.Deleted) {
					return nil, wire.Errorf(wire.ReferenceExists, "schema %d refers to version %d of subject %q; delete it first", e.ID, ref.Version, subject)
				}
			}
		}
	}
	if !permanent && !slices.ContainsFunc(next.Versions, func(e Entry) bool { return !e.Deleted }) {
		next.Settings = Settings{}
	}
	writes := []write{newWrite(subjectPrefix+subject, next)}
	for _, id := range slices.Sorted(maps.Keys(unused)) {
		writes = append(writes, newWrite(idKey(id), schemaRecord{Digest: s.schemas[id].Digest}))
	}
	return writes, nil
}
