package tableservice

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/auditlog"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/readlease"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// alterOptions is the part of alter_table that changes options.
const alterOptions = "alter_table options"

// access has the right that each op and action needs. A call without a row is refused.
var access = map[string]func(ctx context.Context, name string) error{
	flightrpc.OpAppend:      onTable(auth.Write),
	flightrpc.OpAppendTable: onTable(auth.Write),
	flightrpc.OpRead:        onTable(auth.Describe),
	flightrpc.OpScan:        onTable(auth.Read),
	flightrpc.OpTail:        onTable(auth.Read),
	flightrpc.OpLookup:      onTable(auth.Read),

	flightrpc.ActionInitWriter:     authorizeWriter,
	flightrpc.ActionListOffsets:    onTable(auth.Describe),
	flightrpc.ActionDescribeBucket: onTable(auth.Describe),
	flightrpc.ActionFindLeader:     onTable(auth.Describe),
	flightrpc.ActionTrim:           onTable(auth.Delete),
	flightrpc.ActionCreateDatabase: func(ctx context.Context, name string) error { return auth.AuthorizeCreate(ctx, name+".") },
	flightrpc.ActionDropDatabase: func(ctx context.Context, name string) error {
		return auth.Authorize(ctx, auth.Delete, auth.Topic(name+"."))
	},
	flightrpc.ActionListDatabases:   filtered,
	flightrpc.ActionListTables:      filtered,
	flightrpc.ActionCreateTable:     func(ctx context.Context, name string) error { return auth.AuthorizeCreate(ctx, resourceName(name)) },
	flightrpc.ActionDescribeTable:   onTable(auth.Describe),
	flightrpc.ActionAlterTable:      onTable(auth.Alter),
	alterOptions:                    onTable(auth.AlterConfigs),
	flightrpc.ActionAddColumns:      onTable(auth.Write),
	flightrpc.ActionDropTable:       onTable(auth.Delete),
	flightrpc.ActionCreatePartition: onTable(auth.Write),
	flightrpc.ActionPrepareDrop:     onTable(auth.Delete),
	flightrpc.ActionDropPartition:   onTable(auth.Delete),

	flightrpc.ActionSyncTable:    onTable(auth.Write),
	flightrpc.ActionRefreshLake:  onTable(auth.Read),
	flightrpc.ActionDescribeLake: onTable(auth.Describe),
	flightrpc.ActionWriteLake:    onCluster,

	flightrpc.ActionSealBucket:    onCluster,
	flightrpc.ActionBucketSources: onCluster,

	flightrpc.ActionPlanFiles: onTable(auth.Read),
	flightrpc.ActionHoldFiles: onTable(auth.Read),
	flightrpc.OpReadFile:      onTable(auth.Read),

	flightrpc.ActionRepairTable:   onTable(auth.Delete),
	flightrpc.ActionPurgeTable:    onTable(auth.Delete),
	flightrpc.ActionDescribePurge: onTable(auth.Describe),
	flightrpc.ActionRepairBucket:  onCluster,
	flightrpc.ActionPurgePart:     onCluster,
}

// Access checks rights, finds the table that a call names, and writes the audit log. Every call of a client begins here.
type Access struct {
	meta    *meta.Log
	catalog *tablecatalog.Catalog
	lease   *readlease.Lease
	nodes   *Nodes
	log     *slog.Logger // may be nil
}

// authorize is called before a name is looked up, so that a refusal does not tell whether it exists.
func (s *Access) authorize(ctx context.Context, call, name string) error {
	if call == flightrpc.ActionCreateDatabase || call == flightrpc.ActionDropDatabase {
		return authorizeNames(ctx, call, []string{name})
	}
	return authorizeNames(ctx, call, s.catalog.RightsNames(name))
}

// authorizeNames asks for the right of a call on each name.
func authorizeNames(ctx context.Context, call string, rightsNames []string) error {
	check, ok := access[call]
	if !ok {
		return invalid("unknown op %q", call)
	}
	for _, name := range rightsNames {
		if err := check(ctx, name); err != nil {
			return err
		}
	}
	return nil
}

// authorizeRead authorizes a read by name, and then calls [Access.catchUpToRead]. It authorizes once more after that,
// since this node may only then learn that the name belongs to a table with its owner's rights.
func (s *Access) authorizeRead(ctx context.Context, call, name string) error {
	if err := s.authorize(ctx, call, name); err != nil {
		return err
	}
	if err := s.catchUpToRead(ctx, name); err != nil {
		return err
	}
	if err := s.authorize(ctx, call, name); err != nil {
		return err
	}
	return s.checkNotDiscarded(name)
}

// authorizeFill asks for the rights to create a table and write to it.
func (s *Access) authorizeFill(ctx context.Context, name string) error {
	if err := s.authorize(ctx, flightrpc.ActionCreateTable, name); err != nil {
		return err
	}
	return s.authorize(ctx, flightrpc.OpAppendTable, name)
}

// resourceName returns the topic resource of a table: "database.table", or the topic's own name.
func resourceName(table string) string {
	name, isTopic := strings.CutPrefix(protocol.FullName(table), protocol.KafkaDatabase+".")
	if isTopic {
		name, _, _ = CutView(name)
	}
	return name
}

func onTable(operation auth.Operation) func(context.Context, string) error {
	return func(ctx context.Context, name string) error {
		if isTopicForToken(ctx, name) {
			return Errorf(Denied, "a token reads only tables, and %.200q is a topic", name)
		}
		return auth.Authorize(ctx, operation, auth.Topic(resourceName(name)))
	}
}

func onCluster(ctx context.Context, _ string) error {
	return auth.Authorize(ctx, auth.ClusterAction, auth.Cluster())
}

// isTopicForToken reports whether an API token asks for a topic. A topic can have the name that a table has in ACLs, and the
// records that were left out of that table.
func isTopicForToken(ctx context.Context, name string) bool {
	return auth.FromContext(ctx).TokenScope() != nil && tablecatalog.IsTopic(protocol.FullName(name))
}

// filtered admits everyone to a listing, which shows only what the caller may describe.
func filtered(context.Context, string) error { return nil }

// May reports whether the caller has a right on a table. It logs no denial.
func (s *Access) May(ctx context.Context, operation auth.Operation, name string) bool {
	isDenied := func(name string) bool { return !auth.Allowed(ctx, operation, auth.Topic(resourceName(name))) }
	return !isTopicForToken(ctx, name) && !slices.ContainsFunc(s.catalog.RightsNames(name), isDenied)
}

// authorizeWriter names the usual remedy, since Kafka's refusal names only a right that hardly anyone needs.
func authorizeWriter(ctx context.Context, _ string) error {
	if err := auth.AuthorizeProducer(ctx); err != nil {
		return fmt.Errorf("a writer needs the right Write on its table; without that, %w", err)
	}
	return nil
}

// NameOf returns the full name of the table at a path.
func NameOf(path []string) (string, error) {
	if len(path) < 1 || len(path) > 2 {
		return "", invalid("a path is a table, or a database and a table; this one has %d parts", len(path))
	}
	return protocol.FullName(strings.Join(path, ".")), nil
}

func bucketID(b protocol.Bucket) meta.BucketID {
	id := meta.BucketID{Table: meta.TableID(b.Table), Partition: meta.NoPartition, Bucket: b.Bucket}
	if b.Partition != nil {
		id.Partition = meta.PartitionID(*b.Partition)
	}
	return id
}

// BucketID is the inverse of [WireBucket].
func BucketID(b protocol.Bucket) meta.BucketID { return bucketID(b) }

// WireBucket returns the form in which calls name a bucket.
func WireBucket(id meta.BucketID) protocol.Bucket {
	b := protocol.Bucket{Table: uint64(id.Table), Bucket: id.Bucket}
	if id.Partition != meta.NoPartition {
		b.Partition = new(int64(id.Partition))
	}
	return b
}

// catchUp applies what other nodes have added to the metadata, for clients that send no minimum index. It reports whether this
// node then knows all earlier changes. If the metadata store is slow, the call goes on with what this node knows.
func (s *Access) catchUp(ctx context.Context) bool {
	if !s.meta.View().Clustered() {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
	defer cancel()
	if s.meta.CatchUp(ctx) != nil {
		return false
	}
	s.catalog.AnnounceChanges()
	return true
}

// catchUpToRead is catchUp before a read of a table. It fails if this node may not know of an acknowledged write. Topics are read
// without etcd, as they are over Kafka.
func (s *Access) catchUpToRead(ctx context.Context, name string) error {
	if s.catchUp(ctx) || tablecatalog.IsTopic(protocol.FullName(name)) {
		return nil
	}
	return s.lease.Check(ctx)
}

// partitionGone reports whether an error says that a bucket's partition was dropped, while its table remains.
func (s *Access) partitionGone(ctx context.Context, b protocol.Bucket, err error) bool {
	if err == nil || b.Partition == nil || KindOf(err) != NotFound {
		return false
	}
	s.catchUp(ctx)
	view := s.meta.View()
	_, hasTable := view.TableByID(meta.TableID(b.Table))
	_, hasBucket := view.Bucket(bucketID(b))
	return hasTable && !hasBucket
}

// table authorizes a call and returns its table.
func (s *Access) table(ctx context.Context, call, name string) (*tablecatalog.Table, error) {
	if err := s.authorize(ctx, call, name); err != nil {
		return nil, err
	}
	s.catchUp(ctx)
	t, err := s.catalog.Table(name)
	if err != nil {
		return nil, err
	}
	// The first check may have come before this node knew the table, and so its owner.
	if err := authorizeNames(ctx, call, t.RightsNames()); err != nil {
		return nil, err
	}
	return t, nil
}

// tableOf authorizes a call on a bucket and returns its table, which is nil for a topic.
func (s *Access) tableOf(ctx context.Context, call string, b protocol.Bucket) (*tablecatalog.Table, error) {
	if b.Topic != "" {
		if call == flightrpc.OpAppend || call == flightrpc.OpLookup || call == flightrpc.ActionTrim || call == flightrpc.ActionPrepareDrop {
			return nil, invalid("%s does not apply to a topic", call)
		}
		return nil, s.authorize(ctx, call, protocol.KafkaDatabase+"."+b.Topic)
	}
	if _, known := s.meta.View().Bucket(bucketID(b)); !known {
		s.catchUp(ctx)
	}
	return s.tableByID(ctx, call, b.Table)
}

// tableByID authorizes a call and returns its table, as of this node's metadata.
func (s *Access) tableByID(ctx context.Context, call string, id uint64) (*tablecatalog.Table, error) {
	t, err := s.catalog.ByID(meta.TableID(id))
	if err != nil {
		return nil, err
	}
	if tablecatalog.IsTopic(t.Name) {
		return nil, fmt.Errorf("table %d %w", id, tablecatalog.ErrNotFound)
	}
	if err = authorizeNames(ctx, call, t.RightsNames()); err != nil && !s.May(ctx, auth.Describe, t.Name) {
		return nil, Errorf(Denied, "not authorized to use table %d", id) // ids are easy to guess, names are not
	}
	return t, err
}

// dropped reports whether this node knows that a bucket existed, and that its table has outlived it.
func (s *Access) dropped(b protocol.Bucket) bool {
	if b.Partition == nil || b.Topic != "" {
		return false
	}
	t, exists := s.meta.View().TableByID(meta.TableID(b.Table))
	return exists && t.PartitionDropped(meta.PartitionID(*b.Partition)) && b.Bucket >= 0 && b.Bucket < t.Buckets
}

// version returns a version of a table's schema, by default the newest.
func (s *Access) version(ctx context.Context, t *tablecatalog.Table, id *int16) (_ arrowcast.Version, err error) {
	if valueOr(id, 0) > t.Newest().ID {
		s.catchUp(ctx)
		if t, err = s.catalog.ByID(t.ID); err != nil {
			return arrowcast.Version{}, err
		}
	}
	return t.Version(valueOr(id, t.Newest().ID))
}

// tableFor returns a table with every partition that an acknowledged write of the groups' keys can have created.
func (s *Access) tableFor(ctx context.Context, id meta.TableID, groups []routing.Group) (*tablecatalog.Table, error) {
	table, err := s.catalog.ByID(id)
	if err == nil && slices.ContainsFunc(groups, lacksPartition(table)) {
		s.catchUp(ctx)
		return s.catalog.ByID(id)
	}
	return table, err
}

func lacksPartition(table *tablecatalog.Table) func(routing.Group) bool {
	return func(g routing.Group) bool {
		_, known := table.FindPartition(g.Partition)
		return !known
	}
}

// audit logs an authorized action that can lose data, before it is carried out: a client that hangs up, or a timeout, hides the
// outcome but does not stop the action. What another node forwards was logged where it began.
func (s *Access) audit(ctx context.Context, action, name, detail string) {
	session := auth.Initiator(ctx)
	if s.log == nil || session.IsNode() {
		return
	}
	log := s.log
	if session != nil {
		log = log.With("client", session.Host)
	}
	auditlog.Write(log, "admin action", "action", action, "name", name, "detail", detail, "user", session.UserName())
}

// describeAlteration returns the JSON document of an alteration, with the names of columns in place of encoded schemas.
func describeAlteration(a protocol.Alteration) string {
	var columns string
	if a.Add.Schema != nil {
		columns += fmt.Sprintf(" add %q", arrowcast.Names(a.Add.Schema))
	}
	if a.Widen.Schema != nil {
		columns += fmt.Sprintf(" widen %q", arrowcast.Names(a.Widen.Schema))
	}
	a.Add, a.Widen = protocol.Schema{}, protocol.Schema{}
	document, _ := json.Marshal(a) // it was decoded from JSON
	return string(document) + columns
}
