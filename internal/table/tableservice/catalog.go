package tableservice

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/tidemark-io/tidemark/internal/security/auth"
	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
	"github.com/tidemark-io/tidemark/meta"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// CreateDatabase creates an empty database.
func (s *Service) CreateDatabase(ctx context.Context, body protocol.Named) error {
	if err := s.authorize(ctx, protocol.ActionCreateDatabase, body.Name); err != nil {
		return err
	}
	return s.o.Catalog.CreateDatabase(ctx, body.Name)
}

// DropDatabase removes a database without tables.
func (s *Service) DropDatabase(ctx context.Context, body protocol.Named) error {
	if err := s.authorize(ctx, protocol.ActionDropDatabase, body.Name); err != nil {
		return err
	}
	s.catchUp(ctx)
	s.audit(ctx, "drop database", body.Name, "")
	return s.o.Catalog.DropDatabase(ctx, body.Name)
}

// ListDatabases returns the databases that the caller may see.
func (s *Service) ListDatabases(ctx context.Context) (protocol.Names, error) {
	s.catchUp(ctx)
	return protocol.Names{Names: slices.DeleteFunc(s.o.Catalog.Databases(), func(name string) bool {
		return !mayDescribeDatabase(ctx, name) && len(s.tableNames(ctx, name)) == 0
	})}, nil
}

func mayDescribeDatabase(ctx context.Context, name string) bool {
	return auth.Allowed(ctx, auth.Describe, auth.Topic(name+"."))
}

func (s *Service) tableNames(ctx context.Context, database string) []string {
	names := append([]string{}, s.o.Catalog.Names(database)...)
	if database == protocol.KafkaDatabase && s.o.Topics != nil {
		for _, topic := range s.o.Topics.Names() {
			names = append(names, database+"."+topic)
		}
	}
	return s.describable(ctx, names)
}

// ListTables returns the tables that the caller may describe.
func (s *Service) ListTables(ctx context.Context, body protocol.ListTables) (_ protocol.Names, err error) {
	s.catchUp(ctx)
	if body.Database != "" && mayDescribeDatabase(ctx, body.Database) {
		err = s.o.Catalog.CheckDatabase(body.Database)
	}
	listed := protocol.Names{Names: s.tableNames(ctx, body.Database)}
	for _, name := range listed.Names {
		if s.IsSourceDropped(name) {
			listed.SourceDropped = append(listed.SourceDropped, name)
		}
	}
	return listed, err
}

// IsSourceDropped reports whether a table is one of [protocol.Names.SourceDropped]. It checks no rights.
func (s *Service) IsSourceDropped(name string) bool {
	return s.o.IsSourceDropped != nil && s.o.IsSourceDropped(s.o.Meta.View(), protocol.FullName(name))
}

// CreateTable creates a table, and its database if needed.
func (s *Service) CreateTable(ctx context.Context, body protocol.CreateTable) (*protocol.Table, error) {
	if err := s.authorize(ctx, protocol.ActionCreateTable, body.Name); err != nil {
		return nil, err
	}
	if _, err := s.o.Catalog.Create(ctx, body.Name, body.Schema.Schema, body.Options); err != nil {
		return nil, err
	}
	return s.describe(body.Name)
}

// DescribeTable returns the options, schemas and buckets of a table or topic.
func (s *Service) DescribeTable(ctx context.Context, body protocol.Named) (*protocol.Table, error) {
	if err := s.authorize(ctx, protocol.ActionDescribeTable, body.Name); err != nil {
		return nil, err
	}
	s.catchUp(ctx)
	return s.describe(body.Name)
}

// DropTable removes a table and its rows.
func (s *Service) DropTable(ctx context.Context, body protocol.Named) error {
	t, err := s.table(ctx, protocol.ActionDropTable, body.Name)
	if err != nil {
		return err
	}
	if err := s.checkUnused(ctx, t); err != nil {
		return err
	}
	s.audit(ctx, "drop table", t.Name, "")
	return s.o.Catalog.Drop(ctx, t)
}

// CheckRemoval fails as an action that removes rows would, and names the other tables that it would drop.
func (s *Service) CheckRemoval(ctx context.Context, body protocol.CheckRemoval) (result protocol.Removal, err error) {
	action := cmp.Or(body.Action, protocol.ActionDropTable)
	if !slices.Contains([]string{protocol.ActionDropTable, protocol.ActionDropPartition, protocol.ActionPurgeTable}, action) {
		return result, invalid("%.100q is no action that can be checked", action)
	}
	t, err := s.table(ctx, action, body.Name)
	if err == nil && action != protocol.ActionDropTable {
		err = checkNotRebuilding(t)
	}
	if err == nil && action == protocol.ActionDropTable {
		err = s.checkUnused(ctx, t)
	}
	if err != nil || action == protocol.ActionDropPartition {
		return result, err
	}
	for _, owned := range s.o.Catalog.Owned(t) {
		result.Tables = append(result.Tables, owned.Name)
	}
	slices.Sort(result.Tables)
	return result, nil
}

// CreatePartition creates a partition unless it exists, and returns its first bucket.
func (s *Service) CreatePartition(ctx context.Context, body protocol.NamedPartition) (protocol.Bucket, error) {
	t, err := s.table(ctx, protocol.ActionCreatePartition, body.Name)
	if err != nil {
		return protocol.Bucket{}, err
	}
	partition, err := s.o.Catalog.EnsurePartition(ctx, t.ID, body.Key)
	return wireBucket(meta.BucketID{Table: t.ID, Partition: partition}), err
}

// CreatePartitions is [Service.CreatePartition] for many keys.
func (s *Service) CreatePartitions(ctx context.Context, body protocol.NamedPartitions) (result protocol.Buckets, err error) {
	t, err := s.table(ctx, protocol.ActionCreatePartition, body.Name)
	if err != nil {
		return result, err
	}
	if len(body.Keys) > protocol.MaxPartitionKeys {
		return result, invalid("%d keys, the limit is %d", len(body.Keys), protocol.MaxPartitionKeys)
	}
	partitions, err := s.o.Catalog.EnsurePartitions(ctx, t.ID, body.Keys)
	result.Buckets = make([]protocol.Bucket, len(partitions))
	for i, partition := range partitions {
		result.Buckets[i] = wireBucket(meta.BucketID{Table: t.ID, Partition: partition})
	}
	return result, err
}

// DropPartition removes a partition and its rows.
func (s *Service) DropPartition(ctx context.Context, body protocol.NamedPartition) error {
	t, err := s.table(ctx, protocol.ActionDropPartition, body.Name)
	if err != nil {
		return err
	}
	if err := checkNotRebuilding(t); err != nil {
		return err
	}
	s.audit(ctx, "drop partition", t.Name, fmt.Sprintf("%q", body.Key))
	if err := s.tellFollowers(ctx, t, body.Key); err != nil {
		return err
	}
	return s.o.Catalog.DropPartition(ctx, t, body.Key)
}

// relative leaves out the address of a server that is alone, so that clients keep theirs behind a forwarded port.
func (s *Service) relative(node protocol.Node) protocol.Node {
	if !s.o.Meta.View().Clustered() && node.ID == s.o.NodeID {
		node.Address = ""
	}
	return node
}

// describe returns a table or topic.
func (s *Service) describe(name string) (*protocol.Table, error) {
	d := &protocol.Table{Name: protocol.FullName(name), Buckets: []protocol.Placement{}}
	if _, topic := protocol.SplitName(name); tablecatalog.IsTopic(name) {
		leaders, err := s.topicLeaders(topic)
		if err != nil {
			return nil, err
		}
		topic, columns, err := s.o.Topics.Describe(s.life, topic)
		if err != nil {
			return nil, err
		}
		d.TopicID = s.o.Topics.ID(topic)
		d.Schemas, d.Options.Buckets = []protocol.Schema{{Schema: columns}}, int32(len(leaders))
		for i, leader := range leaders {
			d.Buckets = append(d.Buckets, protocol.Placement{Bucket: protocol.Bucket{Topic: topic, Bucket: int32(i)}, Leader: s.relative(s.node(leader))})
		}
		return d, nil
	}
	t, err := s.o.Catalog.Table(name)
	if err != nil {
		return nil, err
	}
	d.ID, d.CreatedMs, d.Options = uint64(t.ID), t.CreatedMs, t.Options
	d.Predecessors = t.Lifecycle.Predecessors
	for _, v := range t.Versions {
		d.Schemas = append(d.Schemas, protocol.Schema{Schema: v.Schema})
	}
	for p := range t.Partitions() {
		for n, b := range p.Buckets() {
			d.Buckets = append(d.Buckets, protocol.Placement{
				Bucket: wireBucket(meta.BucketID{Table: t.ID, Partition: p.ID, Bucket: n}), PartitionKey: p.Key,
				Leader: s.relative(s.node(s.o.Tablets.Leader(b))),
			})
		}
	}
	return d, nil
}
