package tableservice

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Catalog lists and describes the databases, tables and topics that the caller may see. It changes nothing.
type Catalog struct {
	access          *Access
	nodes           *Nodes
	meta            *meta.Log
	catalog         *tablecatalog.Catalog
	tablets         *tablethost.Host
	topics          Topics // may be nil
	hooks           *Hooks
	isSourceDropped func(view *meta.State, name string) bool // may be nil
	queryable       atomic.Pointer[queryableList]
}

// ListDatabases returns the databases that the caller may see.
func (s *Catalog) ListDatabases(ctx context.Context) (flightrpc.Names, error) {
	s.access.catchUp(ctx)
	return flightrpc.Names{Names: slices.DeleteFunc(s.catalog.Databases(), func(name string) bool { return !s.maySee(ctx, name) })}, nil
}

// VisibleDatabases returns those of some names that [Catalog.ListDatabases] has.
func (s *Catalog) VisibleDatabases(ctx context.Context, names []string) []string {
	s.access.catchUp(ctx)
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return s.catalog.CheckDatabase(name) != nil || !s.maySee(ctx, name) })
}

func (s *Catalog) maySee(ctx context.Context, database string) bool {
	if mayDescribeDatabase(ctx, database) || len(s.PlainViewNames(ctx, database)) > 0 {
		return true
	}
	return slices.ContainsFunc(s.allNames(database), func(name string) bool { return s.access.May(ctx, auth.Describe, name) })
}

func mayDescribeDatabase(ctx context.Context, name string) bool {
	return auth.Allowed(ctx, auth.Describe, auth.Topic(name+"."))
}

func (s *Catalog) allNames(database string) []string {
	names := append([]string{}, s.catalog.Names(database)...)
	names = slices.DeleteFunc(names, s.access.isDiscarded)
	if database == protocol.KafkaDatabase && s.topics != nil {
		for _, topic := range s.topics.Names() {
			names = append(names, database+"."+topic)
		}
	}
	return names
}

func (s *Catalog) describable(ctx context.Context, names []string) []string {
	return slices.DeleteFunc(names, func(name string) bool { return !s.access.May(ctx, auth.Describe, name) })
}

// Namesakes is [tablecatalog.Catalog.Namesakes] among the tables and plain views that the caller may describe.
func (s *Catalog) Namesakes(ctx context.Context, lowerCase ...string) []string {
	s.access.catchUp(ctx)
	names := s.describable(ctx, s.catalog.Namesakes(lowerCase...))
	for _, v := range s.plainViews(ctx, lowerCase) {
		names = append(names, v.Name)
	}
	return names
}

// ListTables returns the tables that the caller may describe.
func (s *Catalog) ListTables(ctx context.Context, body flightrpc.ListTables) (_ flightrpc.Names, err error) {
	s.access.catchUp(ctx)
	if body.Database != "" && mayDescribeDatabase(ctx, body.Database) {
		err = s.catalog.CheckDatabase(body.Database)
	}
	listed := flightrpc.Names{Names: s.describable(ctx, s.allNames(body.Database))}
	for _, name := range listed.Names {
		if s.IsSourceDropped(name) {
			listed.SourceDropped = append(listed.SourceDropped, name)
		}
		if s.isInternal(name) {
			listed.Internal = append(listed.Internal, name)
		}
	}
	return listed, err
}

// isInternal also holds for a table that has gone since it was listed, as internal ones soon do.
func (s *Catalog) isInternal(name string) bool {
	if !strings.Contains(name, "__") || tablecatalog.IsTopic(name) { // so that a listing decodes few tables
		return false
	}
	t, err := s.catalog.Table(name)
	return errors.Is(err, tablecatalog.ErrNotFound) || (err == nil && t.Lifecycle.Owner != "")
}

// CountTables counts the tables, and the views of both kinds, that the caller may describe, without the copies that rebuilds keep.
// It does not wait for newer metadata, so it also answers on a node that is cut off.
func (s *Catalog) CountTables(ctx context.Context) (tables, views int) {
	for _, name := range s.describable(ctx, s.catalog.Names("")) {
		switch t, err := s.catalog.Table(name); {
		case err != nil, t.Lifecycle.Owner != "":
		case s.catalog.IsView(t.ID):
			views++
		default:
			tables++
		}
	}
	return tables, views + len(s.PlainViewNames(ctx, ""))
}

// IsSourceDropped reports whether a table is one of [flightrpc.Names.SourceDropped]. It checks no rights.
func (s *Catalog) IsSourceDropped(name string) bool {
	return s.isSourceDropped != nil && s.isSourceDropped(s.meta.View(), protocol.FullName(name))
}

// DescribeTable returns the options, schemas and buckets of a table or topic.
func (s *Catalog) DescribeTable(ctx context.Context, body protocol.Named) (*protocol.Table, error) {
	described, err := s.Describe(ctx, flightrpc.DescribeTable{Named: body})
	return described.Table, err
}

// Definition is [Catalog.DescribeTable] for a caller that needs no buckets, and whose cost must not grow with the partitions.
func (s *Catalog) Definition(ctx context.Context, body protocol.Named) (*protocol.Table, error) {
	described, err := s.Describe(ctx, flightrpc.DescribeTable{Named: body, MaxBuckets: 1})
	if err != nil {
		return nil, err
	}
	described.Buckets = nil
	return described.Table, nil
}

// Describe is [Catalog.DescribeTable] with a bound on the buckets. The result has no warnings and no SQL columns.
func (s *Catalog) Describe(ctx context.Context, body flightrpc.DescribeTable) (flightrpc.DescribedTable, error) {
	if err := s.access.authorizeRead(ctx, flightrpc.ActionDescribeTable, body.Name); err != nil {
		return flightrpc.DescribedTable{}, err
	}
	t, omitted, err := s.describeNewest(body.Name, body.MaxBuckets)
	return flightrpc.DescribedTable{Table: t, OmittedBuckets: omitted}, err
}

// DescribeToRead is [Catalog.Describe] for a client, which may make its own tickets from the description of all buckets. That therefore
// waits for the statements that have lost their client or their node. If one stays open, the result refuses reads, but still serves
// those who want to examine or drop the table.
func (s *Catalog) DescribeToRead(ctx context.Context, body flightrpc.DescribeTable) (described flightrpc.DescribedTable, err error) {
	if err := s.access.authorizeRead(ctx, flightrpc.ActionDescribeTable, body.Name); err != nil {
		return described, err
	}
	if body.MaxBuckets == 0 {
		if open := s.access.awaitLostStatements(ctx, protocol.FullName(body.Name)); open != nil {
			described.ReadWarnings = flightrpc.ReadWarnings{{Message: Message(open), Refusal: Message(open)}}
		}
	}
	described.Table, described.OmittedBuckets, err = s.describeNewest(body.Name, body.MaxBuckets)
	return described, err
}

// FindPartitions returns the buckets of the partitions with some keys. It creates none.
func (s *Catalog) FindPartitions(ctx context.Context, body flightrpc.FindPartitions) (flightrpc.FoundPartitions, error) {
	found := flightrpc.FoundPartitions{Buckets: []protocol.Placement{}}
	if err := s.access.catchUpToRead(ctx, ""); err != nil {
		return found, err
	}
	t, err := s.access.tableByID(ctx, flightrpc.ActionDescribeTable, body.Table)
	if err != nil {
		return found, err
	}
	if len(body.Keys) > flightrpc.MaxPartitionKeys {
		return found, invalid("%d keys, the limit is %d", len(body.Keys), flightrpc.MaxPartitionKeys)
	}
	for _, key := range slices.Compact(slices.Sorted(slices.Values(body.Keys))) {
		if p, exists := t.PartitionOf(key); exists {
			found.Buckets = s.appendPlacements(found.Buckets, t.ID, p)
		}
	}
	return found, nil
}

// maxPageParts bounds the columns of all schemas and the buckets in a page of descriptions, which then has a few megabytes.
const maxPageParts = 20_000

// DescribeTables returns a page of the tables that the caller may describe.
func (s *Catalog) DescribeTables(ctx context.Context, body flightrpc.DescribeTables) (flightrpc.DescribedTables, error) {
	page := flightrpc.DescribedTables{Tables: []*protocol.Table{}}
	s.access.catchUp(ctx)
	if body.Database != "" && mayDescribeDatabase(ctx, body.Database) {
		if err := s.catalog.CheckDatabase(body.Database); err != nil {
			return page, err
		}
	}
	parts := 0
	for _, name := range slices.Sorted(slices.Values(s.allNames(body.Database))) {
		if name <= body.After || !s.access.May(ctx, auth.Describe, name) {
			continue
		}
		t, err := s.describe(name)
		if err != nil && KindOf(err) == NotFound { // it was dropped meanwhile
			continue
		}
		if err != nil {
			return page, err
		}
		page.Tables = append(page.Tables, t)
		parts += len(t.Buckets) + len(t.Schemas)*t.Schema().NumFields()
		if parts >= maxPageParts {
			page.Next = name
			break
		}
	}
	return page, nil
}

// describe returns a table or topic.
func (s *Catalog) describe(name string) (*protocol.Table, error) {
	t, _, err := s.describeNewest(name, 0)
	return t, err
}

// describeNewest applies [flightrpc.DescribeTable.MaxBuckets], and also returns how many buckets it has left out.
func (s *Catalog) describeNewest(name string, maxBuckets int) (d *protocol.Table, omitted int, err error) {
	if maxBuckets < 0 {
		return nil, 0, invalid("max_buckets cannot be negative")
	}
	if tablecatalog.IsTopic(name) {
		d, err = s.describeTopic(name)
		return d, 0, err
	}
	t, err := s.catalog.Table(name)
	if err != nil {
		return nil, 0, err
	}
	d = &protocol.Table{
		Name: protocol.FullName(name), ID: uint64(t.ID), CreatedMs: t.CreatedMs, Options: t.Options,
		Lineage: t.Identity().Lineage, Generation: t.Identity().Generation, Predecessors: t.Lifecycle.Predecessors,
	}
	for _, v := range t.Versions {
		d.Schemas = append(d.Schemas, protocol.Schema{Schema: v.Schema})
	}
	var newest []*meta.Partition
	for p := range t.NewestPartitions() {
		newest = append(newest, p)
		if maxBuckets > 0 && (len(newest)+1)*int(t.Buckets) > maxBuckets {
			break
		}
	}
	d.Buckets = make([]protocol.Placement, 0, len(newest)*int(t.Buckets))
	for _, p := range slices.Backward(newest) {
		d.Buckets = s.appendPlacements(d.Buckets, t.ID, p)
	}
	return d, (t.PartitionCount() - len(newest)) * int(t.Buckets), nil
}

func (s *Catalog) appendPlacements(placements []protocol.Placement, table meta.TableID, p *meta.Partition) []protocol.Placement {
	for n, b := range p.Buckets() {
		placements = append(placements, protocol.Placement{
			Bucket: WireBucket(meta.BucketID{Table: table, Partition: p.ID, Bucket: n}), PartitionKey: p.Key,
			Leader: s.nodes.relative(s.nodes.node(s.tablets.Leader(b))),
		})
	}
	return placements
}

func (s *Catalog) describeTopic(name string) (*protocol.Table, error) {
	_, topic := protocol.SplitName(name)
	leaders, err := s.nodes.topicLeaders(topic)
	if err != nil {
		return nil, err
	}
	topic, columns, err := s.topics.Describe(s.nodes.life, topic)
	if err != nil {
		return nil, err
	}
	d := &protocol.Table{Name: protocol.FullName(name), TopicID: s.topics.ID(topic), Buckets: []protocol.Placement{}}
	d.Schemas, d.Options.Buckets = []protocol.Schema{{Schema: columns}}, int32(len(leaders))
	for i, leader := range leaders {
		d.Buckets = append(d.Buckets, protocol.Placement{Bucket: protocol.Bucket{Topic: topic, Bucket: int32(i)}, Leader: s.nodes.relative(s.nodes.node(leader))})
	}
	return d, nil
}

// ViewQuery returns the query of a table that the caller has described, or "" if that is no view.
func (s *Catalog) ViewQuery(id meta.TableID) string {
	if !s.catalog.IsView(id) {
		return ""
	}
	for _, views := range s.hooks.Views.All() {
		if query := views.Query(id); query != "" {
			return query
		}
	}
	return ""
}
