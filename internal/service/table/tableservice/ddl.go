package tableservice

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/base/warning"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/format/table/textnumbers"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// DDL creates, alters, renames and drops databases, tables and partitions. It owns the checks that jobs add to these.
type DDL struct {
	access    *Access
	nodes     *Nodes
	buckets   *Buckets
	listing   *Catalog
	scans     *Scans
	followers *Followers
	feeds     *Feeds
	catalog   *tablecatalog.Catalog
	lake      Lake // may be nil
	hooks     *Hooks
}

// CreateDatabase creates an empty database.
func (s *DDL) CreateDatabase(ctx context.Context, body protocol.Named) error {
	if err := s.access.authorize(ctx, flightrpc.ActionCreateDatabase, body.Name); err != nil {
		return err
	}
	return s.catalog.CreateDatabase(ctx, body.Name)
}

// DropDatabase removes a database without tables.
func (s *DDL) DropDatabase(ctx context.Context, body protocol.Named) error {
	if err := s.access.authorize(ctx, flightrpc.ActionDropDatabase, body.Name); err != nil {
		return err
	}
	s.access.catchUp(ctx)
	s.access.audit(ctx, "drop database", body.Name, "")
	return s.catalog.DropDatabase(ctx, body.Name)
}

// CreateTable creates a table, and its database if needed.
func (s *DDL) CreateTable(ctx context.Context, body protocol.CreateTable) (*protocol.Table, error) {
	if err := s.access.authorize(ctx, flightrpc.ActionCreateTable, body.Name); err != nil {
		return nil, err
	}
	if _, err := s.catalog.Create(ctx, body.Name, body.Schema.Schema, body.Options); err != nil {
		return nil, err
	}
	warning.AddAll(ctx, textnumbers.InMergeRule(body.Options, body.Schema.Schema))
	WarnOfRetention(ctx, body.Name, body.Options)
	return s.listing.describe(body.Name)
}

// DropTable removes a table and its rows.
func (s *DDL) DropTable(ctx context.Context, body protocol.Named) error {
	t, err := s.access.table(ctx, flightrpc.ActionDropTable, body.Name)
	if err != nil {
		return err
	}
	if err := s.checkUnused(ctx, t.Name); err != nil {
		return err
	}
	s.access.audit(ctx, "drop table", t.Name, "")
	for _, prepare := range s.hooks.BeforeDrop.All() {
		prepare(ctx, t)
	}
	return s.catalog.Drop(ctx, t)
}

// DropWithViews drops a table or plain view, and every view that reads it, also through other views. That is not atomic, so all rights are checked first.
func (s *DDL) DropWithViews(ctx context.Context, body protocol.Named) error {
	source := protocol.FullName(body.Name)
	_, err := s.access.table(ctx, flightrpc.ActionDropTable, source)
	isPlainView := errors.Is(err, tablecatalog.ErrNotFound) && s.catalog.PlainViews()[source] != nil
	if err != nil && !isPlainView {
		return err
	}
	var names []string
	for _, views := range s.hooks.Views.All() {
		readers, err := views.Readers(source)
		if err != nil {
			return err
		}
		names = append(names, readers...)
	}
	if slices.ContainsFunc(names, func(name string) bool { return !s.access.May(ctx, auth.Delete, name) }) {
		return Errorf(Denied, "a view that you may not delete reads %q; nothing was dropped", source)
	}
	names = append(names, source)
	for i, name := range names {
		err := s.dropRelation(ctx, name)
		if err != nil && i > 0 {
			return Errorf(Aborted, "%s. Dropped before that: %s", Message(err), strings.Join(names[:i], ", "))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// ReplaceTable drops a table, and creates an empty one without options that the caller may write to. That is not atomic, so
// the rights and the schema are checked first.
func (s *DDL) ReplaceTable(ctx context.Context, name string, schema *arrow.Schema) error {
	if err := s.access.authorizeFill(ctx, name); err != nil {
		return err
	}
	if err := tablecatalog.CheckSchema(schema); err != nil {
		return err
	}
	named := protocol.Named{Name: name}
	if err := s.DropTable(ctx, named); err != nil {
		return err
	}
	_, err := s.CreateTable(ctx, protocol.CreateTable{Named: named, Schema: protocol.Schema{Schema: schema}})
	return err
}

// CheckRemoval fails as an action that removes rows would, and names the other tables that it would drop.
func (s *DDL) CheckRemoval(ctx context.Context, body protocol.CheckRemoval) (result protocol.Removal, err error) {
	action := cmp.Or(body.Action, flightrpc.ActionDropTable)
	if !slices.Contains([]string{flightrpc.ActionDropTable, flightrpc.ActionDropPartition, flightrpc.ActionPurgeTable}, action) {
		return result, invalid("%.100q is no action that can be checked", action)
	}
	t, err := s.access.table(ctx, action, body.Name)
	if err == nil && action != flightrpc.ActionDropTable {
		err = checkNotRebuilding(t)
	}
	if err == nil && action == flightrpc.ActionDropTable {
		err = s.checkUnused(ctx, t.Name)
	}
	if err != nil || action == flightrpc.ActionDropPartition {
		return result, err
	}
	for _, owned := range s.catalog.Owned(t) {
		l, _ := tablecatalog.FindLoad(s.access.meta.View(), owned.Name)
		if action == flightrpc.ActionDropTable || !l.IsCommitted() {
			result.Tables = append(result.Tables, owned.Name)
		}
	}
	slices.Sort(result.Tables)
	return result, nil
}

func (s *DDL) checkUnused(ctx context.Context, name string) error {
	for _, views := range s.hooks.Views.All() {
		if err := views.CheckUnused(ctx, name); err != nil {
			return err
		}
	}
	s.warnOfPlainViews(ctx, name)
	return nil
}

// CreatePartition creates a partition unless it exists, and returns its first bucket.
func (s *DDL) CreatePartition(ctx context.Context, body flightrpc.NamedPartition) (protocol.Bucket, error) {
	t, err := s.access.table(ctx, flightrpc.ActionCreatePartition, body.Name)
	if err != nil {
		return protocol.Bucket{}, err
	}
	partition, err := s.catalog.EnsurePartition(ctx, t.ID, body.Key)
	return WireBucket(meta.BucketID{Table: t.ID, Partition: partition}), err
}

// CreatePartitions is [DDL.CreatePartition] for many keys.
func (s *DDL) CreatePartitions(ctx context.Context, body flightrpc.NamedPartitions) (result flightrpc.Buckets, err error) {
	t, err := s.access.table(ctx, flightrpc.ActionCreatePartition, body.Name)
	if err != nil {
		return result, err
	}
	if len(body.Keys) > flightrpc.MaxPartitionKeys {
		return result, invalid("%d keys, the limit is %d", len(body.Keys), flightrpc.MaxPartitionKeys)
	}
	partitions, err := s.catalog.EnsurePartitions(ctx, t.ID, body.Keys)
	result.Buckets = make([]protocol.Bucket, len(partitions))
	for i, partition := range partitions {
		result.Buckets[i] = WireBucket(meta.BucketID{Table: t.ID, Partition: partition})
	}
	return result, err
}

// PartitionDropFunc prepares the jobs that read a table for a user's drop of a partition. Its error refuses that.
type PartitionDropFunc func(context.Context, *tablecatalog.Table, meta.PartitionID) error

// DropPartition removes a partition and its rows.
func (s *DDL) DropPartition(ctx context.Context, body flightrpc.NamedPartition) error {
	t, err := s.access.table(ctx, flightrpc.ActionDropPartition, body.Name)
	if err != nil {
		return err
	}
	if err := checkNotRebuilding(t); err != nil {
		return err
	}
	s.access.audit(ctx, "drop partition", t.Name, fmt.Sprintf("%q", body.Key))
	if p, exists := t.PartitionOf(body.Key); exists {
		for _, prepare := range s.hooks.BeforePartitionDrop.All() {
			if err := prepare(ctx, t, p.ID); err != nil {
				return err
			}
		}
	}
	if err := s.followers.tellFollowers(ctx, t, body.Key); err != nil {
		return err
	}
	return s.catalog.DropPartition(ctx, t, body.Key)
}

// checkNoView refuses a change of the rows or columns of a view.
func checkNoView(catalog *tablecatalog.Catalog, t *tablecatalog.Table) error {
	if catalog.IsView(t.ID) {
		return Errorf(Precondition, "table %q is a view, so its query decides its rows and columns; change its sources, or use 'tidemark view alter'", t.Name)
	}
	return nil
}

// RenameCheck returns why the job that fills a table could not go on if the table had another name.
type RenameCheck func(context.Context, *tablecatalog.Table) error

// RenameTable gives a table another name. ACLs stay with the names.
func (s *DDL) RenameTable(ctx context.Context, body flightrpc.RenameTable) (*protocol.Table, error) {
	t, err := s.tableToRename(ctx, body.Name, body.To, body.TableID)
	if err != nil {
		return nil, err
	}
	if err := s.buckets.EnsureInDataStore(ctx, t.ID); err != nil { // it may take the place of a table that is dropped next
		return nil, err
	}
	s.access.audit(ctx, "rename table", t.Name, "to "+body.To)
	if err := s.catalog.Rename(ctx, map[*tablecatalog.Table]string{t: body.To}); err != nil {
		return nil, err
	}
	return s.listing.describe(body.To)
}

// SwapTables exchanges the names of two tables in one step.
func (s *DDL) SwapTables(ctx context.Context, body flightrpc.RenameTable) error {
	first, err := s.tableToRename(ctx, body.Name, body.To, body.TableID)
	if err != nil {
		return err
	}
	second, err := s.tableToRename(ctx, body.To, body.Name, 0)
	if err != nil {
		return err
	}
	if err := cmp.Or(s.checkStaysFed(first, second), s.checkStaysFed(second, first)); err != nil {
		return err
	}
	if err := s.buckets.EnsureInDataStore(ctx, first.ID, second.ID); err != nil { // either may be dropped next
		return err
	}
	s.access.audit(ctx, "swap tables", first.Name, "with "+second.Name)
	return s.catalog.Rename(ctx, map[*tablecatalog.Table]string{first: second.Name, second: first.Name})
}

// checkStaysFed refuses a swap after which the name of an ingested table would get no more rows, since an ingestion goes with its table.
func (s *DDL) checkStaysFed(t, successor *tablecatalog.Table) error {
	if s.catalog.IsView(t.ID) || !s.feeds.IsFed(t) || s.feeds.IsFed(successor) {
		return nil
	}
	return Errorf(Precondition, "an ingestion fills table %q, and after the swap that name would get no more rows; "+
		"change the table with UPDATE, DELETE or 'tidemark ingest rebuild', or delete the ingestion first", t.Name)
}

// tableToRename asks for the rights that a copy of the rows to the new name and a drop would need.
func (s *DDL) tableToRename(ctx context.Context, name, to string, id uint64) (*tablecatalog.Table, error) {
	if err := s.access.authorizeFill(ctx, to); err != nil {
		return nil, err
	}
	if err := s.access.authorize(ctx, flightrpc.OpScan, name); err != nil {
		return nil, err
	}
	t, err := s.access.table(ctx, flightrpc.ActionDropTable, name)
	if err == nil && id != 0 && id != uint64(t.ID) {
		return nil, Errorf(Aborted, "the name %q has gone to another table, perhaps by an earlier try of this call", t.Name)
	}
	if err == nil {
		err = s.checkUnused(ctx, t.Name)
	}
	for _, check := range s.hooks.CheckRename.All() {
		if err == nil {
			err = check(ctx, t)
		}
	}
	return t, err
}
