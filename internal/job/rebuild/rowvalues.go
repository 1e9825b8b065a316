package rebuild

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/objstore"
)

// A rebuild's condition and findings have values of rows, such as the name of a person who is to be erased. No purge reaches etcd's
// old revisions, so they are JSON in the object store, not in the record:
//
//	rebuilds/CLUSTER/TABLE/SOURCE-where       while the rebuild runs
//	rebuilds/CLUSTER/TABLE/SOURCE-findings    once it has stopped, until the table is purged or gone
//	rebuilds/CLUSTER/TABLE/SOURCE-difference-ATTEMPT-PART    for as long as the old table
const (
	differenceObjects = "difference-"

	whereObject    = "where"
	findingsObject = "findings"
)

func (s *Service) objectPrefix() string { return "rebuilds/" + s.o.Meta.ClusterID() + "/" }

func (s *Service) objectKey(r *record, name string) string {
	return fmt.Sprintf("%s%d/%d-%s", s.objectPrefix(), r.Table, r.Source, name)
}

func (s *Service) withStore(ctx context.Context, use func(context.Context, objstore.Store) error) error {
	ctx, cancel := context.WithTimeout(ctx, tableservice.CallTimeout)
	defer cancel()
	store, err := s.o.Store(ctx)
	if err != nil {
		return err
	}
	return use(ctx, store)
}

func (s *Service) putObject(ctx context.Context, r *record, name string, document any) error {
	return s.withStore(ctx, func(ctx context.Context, store objstore.Store) error {
		return store.Put(ctx, s.objectKey(r, name), jobrecord.Encode(document))
	})
}

// getObject leaves the document as it is if there is no object.
func (s *Service) getObject(ctx context.Context, r *record, name string, document any) error {
	return s.withStore(ctx, func(ctx context.Context, store objstore.Store) error {
		text, err := store.Get(ctx, s.objectKey(r, name))
		if errors.Is(err, objstore.ErrNotFound) {
			return nil
		}
		if err != nil {
			return err
		}
		return json.Unmarshal(text, document)
	})
}

// condition returns a pointer to what selects the rows.
func (r *record) condition() any {
	if r.Changes != nil {
		return &r.Changes.Removed
	}
	return &r.Shape.Where
}

func (r *record) isConditionLoaded() bool {
	return r.Shape.Where != "" || (r.Changes != nil && r.Changes.Removed != nil)
}

// loadCondition completes the shape of a running rebuild's record. Its error may be a [*StopError].
func (s *Service) loadCondition(ctx context.Context, r *record) error {
	if !r.HasWhere || r.isConditionLoaded() {
		return nil
	}
	if err := s.getObject(ctx, r, whereObject, r.condition()); err != nil || r.isConditionLoaded() {
		return err
	}
	return &StopError{Reason: "its condition is no longer in the object store; run it again"}
}

func (s *Service) deleteCondition(ctx context.Context, r *record) error {
	if !r.HasWhere {
		return nil
	}
	return s.withStore(ctx, func(ctx context.Context, store objstore.Store) error {
		return store.Delete(ctx, s.objectKey(r, whereObject))
	})
}

// Erase deletes the values of rows that the ended rebuilds of a table have left, and those of all tables that are gone.
func (s *Service) Erase(ctx context.Context, table meta.TableID) error {
	return s.withStore(ctx, func(ctx context.Context, store objstore.Store) error {
		objects, err := objstore.ListAll(ctx, store.List, s.objectPrefix())
		if err != nil || len(objects) == 0 {
			return err
		}
		if err := s.o.CatchUp(ctx); err != nil { // after the listing, so that it knows the table of each object
			return err
		}
		view := s.o.Meta.View()
		var keys []string
		for _, object := range objects {
			text, _, _ := strings.Cut(strings.TrimPrefix(object.Key, s.objectPrefix()), "/")
			id, err := strconv.ParseUint(text, 10, 64)
			_, exists := view.TableByID(meta.TableID(id))
			if err == nil && (!exists || meta.TableID(id) == table) {
				keys = append(keys, object.Key)
			}
		}
		r, err := loadRecord(view, table)
		if err == nil && r.isRunning() {
			keys = slices.DeleteFunc(keys, func(key string) bool { return key == s.objectKey(r, whereObject) })
		}
		if _, exists := view.TableByID(table); exists && err == nil && (r.isRunning() || r.hasDifference()) {
			keys = slices.DeleteFunc(keys, func(key string) bool { return strings.HasPrefix(key, s.objectKey(r, differenceObjects)) })
		}
		return store.Delete(ctx, keys...)
	})
}
