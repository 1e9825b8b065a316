package tableservice

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/tidemark-io/tidemark/internal/security/auth"
	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// alterOptions is the part of alter_table that changes options.
const alterOptions = "alter_table options"

// access has the right that each op and action needs. A call without a row is refused.
var access = map[string]func(ctx context.Context, name string) error{
	protocol.OpAppend:      onTable(auth.Write),
	protocol.OpAppendTable: onTable(auth.Write),
	protocol.OpRead:        onTable(auth.Describe),
	protocol.OpScan:        onTable(auth.Read),
	protocol.OpTail:        onTable(auth.Read),
	protocol.OpLookup:      onTable(auth.Read),

	protocol.ActionInitWriter:     authorizeWriter,
	protocol.ActionListOffsets:    onTable(auth.Describe),
	protocol.ActionDescribeBucket: onTable(auth.Describe),
	protocol.ActionFindLeader:     onTable(auth.Describe),
	protocol.ActionTrim:           onTable(auth.Delete),
	protocol.ActionCreateDatabase: func(ctx context.Context, name string) error { return auth.AuthorizeCreate(ctx, name+".") },
	protocol.ActionDropDatabase: func(ctx context.Context, name string) error {
		return auth.Authorize(ctx, auth.Delete, auth.Topic(name+"."))
	},
	protocol.ActionListDatabases:   filtered,
	protocol.ActionListTables:      filtered,
	protocol.ActionCreateTable:     func(ctx context.Context, name string) error { return auth.AuthorizeCreate(ctx, resourceName(name)) },
	protocol.ActionDescribeTable:   onTable(auth.Describe),
	protocol.ActionAlterTable:      onTable(auth.Alter),
	alterOptions:                   onTable(auth.AlterConfigs),
	protocol.ActionAddColumns:      onTable(auth.Write),
	protocol.ActionDropTable:       onTable(auth.Delete),
	protocol.ActionCreatePartition: onTable(auth.Write),
	protocol.ActionPrepareDrop:     onTable(auth.Delete),
	protocol.ActionDropPartition:   onTable(auth.Delete),

	protocol.ActionSyncTable:    onTable(auth.Write),
	protocol.ActionRefreshLake:  onTable(auth.Read),
	protocol.ActionDescribeLake: onTable(auth.Describe),
	protocol.ActionWriteLake: func(ctx context.Context, _ string) error {
		return auth.Authorize(ctx, auth.ClusterAction, auth.Cluster())
	},

	protocol.ActionSealBucket: func(ctx context.Context, _ string) error {
		return auth.Authorize(ctx, auth.ClusterAction, auth.Cluster())
	},

	protocol.ActionPlanFiles: onTable(auth.Read),
	protocol.ActionHoldFiles: onTable(auth.Read),
	protocol.OpReadFile:      onTable(auth.Read),

	protocol.ActionRepairTable:   onTable(auth.Delete),
	protocol.ActionPurgeTable:    onTable(auth.Delete),
	protocol.ActionDescribePurge: onTable(auth.Describe),
	protocol.ActionRepairBucket: func(ctx context.Context, _ string) error {
		return auth.Authorize(ctx, auth.ClusterAction, auth.Cluster())
	},
	protocol.ActionPurgePart: func(ctx context.Context, _ string) error {
		return auth.Authorize(ctx, auth.ClusterAction, auth.Cluster())
	},
}

// authorize is called before a name is looked up, so that a refusal does not tell whether it exists.
func (s *Service) authorize(ctx context.Context, call, name string) error {
	check, ok := access[call]
	if !ok {
		return invalid("unknown op %q", call)
	}
	if call == protocol.ActionCreateDatabase || call == protocol.ActionDropDatabase {
		return check(ctx, name)
	}
	for _, rightsName := range s.o.Catalog.RightsNames(name) {
		if err := check(ctx, rightsName); err != nil {
			return err
		}
	}
	return nil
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

// isTopicForToken reports whether an API token asks for a topic. A topic can have the name that a table has in ACLs, and the
// records that were left out of that table.
func isTopicForToken(ctx context.Context, name string) bool {
	return auth.FromContext(ctx).TokenScope() != nil && tablecatalog.IsTopic(protocol.FullName(name))
}

// filtered admits everyone to a listing, which shows only what [describable] keeps.
func filtered(context.Context, string) error { return nil }

func (s *Service) describable(ctx context.Context, tables []string) []string {
	return slices.DeleteFunc(tables, func(name string) bool { return !s.mayDescribe(ctx, name) })
}

func (s *Service) mayDescribe(ctx context.Context, name string) bool {
	return s.May(ctx, auth.Describe, name)
}

// May reports whether the caller has a right on a table. It logs no denial.
func (s *Service) May(ctx context.Context, operation auth.Operation, name string) bool {
	isDenied := func(name string) bool { return !auth.Allowed(ctx, operation, auth.Topic(resourceName(name))) }
	return !isTopicForToken(ctx, name) && !slices.ContainsFunc(s.o.Catalog.RightsNames(name), isDenied)
}

// authorizeWriter names the usual remedy, since Kafka's refusal names only a right that hardly anyone needs.
func authorizeWriter(ctx context.Context, _ string) error {
	if err := auth.AuthorizeProducer(ctx); err != nil {
		return fmt.Errorf("a writer needs the right Write on its table; without that, %w", err)
	}
	return nil
}
