package tableservice

import (
	"context"
	"maps"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// QueryableTable is a table, plain view or topic that SQL shows. It is shared and must not be changed.
type QueryableTable struct {
	Name string
	// ID and SchemaID determine Schema and Key. They are 0 for a topic, whose columns are always the same.
	ID       meta.TableID
	SchemaID int16
	Schema   *arrow.Schema
	Key      []string
	// Query is the SQL text of a view, or empty.
	Query string
	// Plain is nil unless it is a plain view, which has no ID.
	Plain *tablecatalog.PlainView

	resources []auth.Resource
	err       error // why it cannot be described
}

// May is [Access.May] without looking up the table.
func (t *QueryableTable) May(ctx context.Context, operation auth.Operation) bool {
	session := auth.FromContext(ctx)
	isDenied := func(r auth.Resource) bool { return !session.Lists(operation, r) }
	return !isTopicForToken(ctx, t.Name) && !slices.ContainsFunc(t.resources, isDenied)
}

// queryableList has the tables of all callers, at one index of the metadata. A tool reads the catalog many times in a row.
type queryableList struct {
	index  uint64
	tables []QueryableTable
}

// Queryable returns the tables, plain views and topics that the caller may describe, without tables whose source was dropped
// and those of [flightrpc.Names.Internal].
func (s *Catalog) Queryable(ctx context.Context) ([]*QueryableTable, error) {
	s.access.catchUp(ctx)
	view := s.meta.View()
	list := s.queryable.Load()
	if list == nil || list.index != view.Index() {
		list = s.listQueryable(view)
		s.queryable.Store(list)
	}
	var visible []*QueryableTable
	for i := range list.tables {
		t := &list.tables[i]
		if !t.May(ctx, auth.Describe) {
			continue
		}
		if t.err != nil {
			return nil, t.err
		}
		visible = append(visible, t)
	}
	return visible, nil
}

func (s *Catalog) listQueryable(view *meta.State) *queryableList {
	list := &queryableList{index: view.Index()}
	add := func(t QueryableTable, rightsNames []string) {
		if t.err != nil && KindOf(t.err) == NotFound { // it was dropped meanwhile
			return
		}
		for _, name := range rightsNames {
			t.resources = append(t.resources, auth.Topic(resourceName(name)))
		}
		list.tables = append(list.tables, t)
	}
	for stored := range view.TablesWithPrefix("") {
		if tablecatalog.IsTopic(stored.Name) || s.IsSourceDropped(stored.Name) {
			continue
		}
		t, err := s.catalog.AsOf(view, stored.ID)
		if err != nil {
			add(QueryableTable{Name: stored.Name, err: err}, []string{stored.Name})
			continue
		}
		if t.Lifecycle.Owner != "" {
			continue
		}
		newest := t.Newest()
		add(QueryableTable{
			Name: t.Name, ID: t.ID, SchemaID: newest.ID, Schema: newest.Schema, Key: t.Options.PrimaryKey, Query: s.ViewQuery(t.ID),
		}, t.RightsNames())
	}
	plain := s.catalog.PlainViews()
	for _, name := range slices.Sorted(maps.Keys(plain)) {
		v := plain[name]
		add(QueryableTable{Name: name, Schema: v.Schema.Schema, Query: v.Written, Plain: v}, []string{name})
	}
	for _, name := range s.allNames(protocol.KafkaDatabase) { // many, since each primary-key table has one for its changelog
		t := QueryableTable{Name: name}
		_, topic := protocol.SplitName(name)
		_, t.Schema, t.err = s.topics.Describe(s.nodes.life, topic)
		add(t, []string{name})
	}
	return list
}
