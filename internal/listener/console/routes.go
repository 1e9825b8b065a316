package console

import (
	"net/http"

	"github.com/tidemark-io/tidemark/internal/listener/registryapi"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// route is one call of the API. Its subject is the query parameter "name", because a path cannot hold every group name.
type route struct {
	method, path string
	authorize    func(s *auth.Session, name string) error
	traits       traits
	handle       func(*request) (any, error)
}

type traits uint8

const (
	usesKafka  traits = 1 << iota
	readsData         // counts against maxReaders
	unbounded         // has no time limit
	namesTable        // which has the rights of another table if it belongs to a rebuild
)

var routes = []route{
	{"GET", "session", filtered, 0, (*request).getSession},
	{"GET", "overview", onCluster(auth.Describe), usesKafka, (*request).getOverview},
	{"GET", "zone-traffic", onCluster(auth.Describe), usesKafka, (*request).listZoneTraffic},

	{"GET", "topics", filtered, usesKafka, (*request).listTopics},
	{"GET", "topic", on(auth.Topic, auth.Describe), usesKafka, (*request).getTopic},
	{"POST", "topic", (*auth.Session).AuthorizeCreate, usesKafka, (*request).createTopic},
	{"DELETE", "topic", on(auth.Topic, auth.Delete), usesKafka, (*request).deleteTopic},
	{"POST", "topic/partitions", on(auth.Topic, auth.Alter), usesKafka, (*request).addPartitions},
	{"GET", "topic/settings", on(auth.Topic, auth.DescribeConfigs), usesKafka, (*request).getSettings},
	{"PATCH", "topic/settings", on(auth.Topic, auth.AlterConfigs), usesKafka, (*request).alterSettings},
	{"POST", "topic/search", on(auth.Topic, auth.Read), usesKafka | readsData, (*request).searchRecords},
	{"GET", "topic/record", on(auth.Topic, auth.Read), usesKafka | readsData, (*request).getRecord},
	{"POST", "topic/record", on(auth.Topic, auth.Write), usesKafka, (*request).produce},

	{"GET", "tables", filtered, 0, (*request).listTables},
	{"GET", "tables/counts", filtered, 0, (*request).countRows},
	{"GET", "table", on(tableResource, auth.Describe), namesTable, (*request).getTable},
	{"DELETE", "table", on(tableResource, auth.Delete), namesTable, (*request).deleteTable},
	{"GET", "table/dependents", on(tableResource, auth.Describe), namesTable, (*request).listDependents},
	{"GET", "table/buckets", on(tableResource, auth.Describe), namesTable, (*request).getBuckets},
	{"GET", "table/lake", on(tableResource, auth.Describe), namesTable, (*request).getLake},
	{"GET", "table/rows", on(tableResource, auth.Read), namesTable | readsData, (*request).getRows},
	{"GET", "table/download", on(tableResource, auth.Read), namesTable | readsData | unbounded, (*request).downloadTable},
	{"GET", "table/rebuild", on(tableResource, auth.Describe), namesTable, (*request).getRebuild},
	{"POST", "table/rebuild", on(tableResource, auth.Alter), namesTable, (*request).rebuildTable},
	{"POST", "table/rebuild/check", on(tableResource, auth.Alter), namesTable | readsData | unbounded, (*request).checkTableRebuild},
	{"DELETE", "table/rebuild", on(tableResource, auth.Alter), namesTable, (*request).cancelRebuild},

	{"POST", "sql", filtered, readsData | unbounded, (*request).querySQL},
	{"POST", "sql/check", filtered, 0, (*request).checkSQL},
	{"POST", "sql/cancel", filtered, 0, (*request).cancelSQL},
	{"POST", "sql/download", filtered, readsData | unbounded, (*request).downloadSQL},

	{"GET", "subject/rights", on(registryapi.ResourceOf, auth.Describe), 0, (*request).getSubjectRights},

	{"GET", "ingestions", filtered, 0, (*request).listIngestions},
	{"GET", "ingestion", filtered, 0, (*request).getIngestion},
	{"POST", "ingestion", filtered, 0, (*request).createIngestion},
	{"POST", "ingestion/check", filtered, readsData, (*request).checkIngestion},
	{"POST", "ingestion/pause", filtered, 0, (*request).pauseIngestion},
	{"POST", "ingestion/resume", filtered, 0, (*request).resumeIngestion},
	{"POST", "ingestion/replay", filtered, 0, (*request).replayIngestion},
	{"POST", "ingestion/accept", filtered, 0, (*request).acceptIngestion},
	{"POST", "ingestion/rebuild", filtered, 0, (*request).rebuildIngestion},
	{"POST", "ingestion/rebuild/check", filtered, 0, (*request).checkIngestionRebuild},
	{"PATCH", "ingestion", filtered, 0, (*request).alterIngestion},
	{"DELETE", "ingestion", filtered, 0, (*request).deleteIngestion},

	{"GET", "captures", onCluster(auth.Describe), 0, (*request).listCaptures},
	{"GET", "capture", onCluster(auth.Describe), 0, (*request).getCapture},
	{"POST", "capture", onCluster(auth.Alter), 0, (*request).createCapture},
	{"POST", "capture/check", onCluster(auth.Alter), 0, (*request).checkCapture},
	{"POST", "capture/pause", onCluster(auth.Alter), 0, (*request).pauseCapture},
	{"POST", "capture/resume", onCluster(auth.Alter), 0, (*request).resumeCapture},
	{"POST", "capture/verify", onCluster(auth.Alter), 0, (*request).verifyCapture},
	{"PATCH", "capture", onCluster(auth.Alter), 0, (*request).alterCapture},
	{"DELETE", "capture", onCluster(auth.Alter), 0, (*request).deleteCapture},

	{"GET", "views", filtered, 0, (*request).listViews},
	{"GET", "plain-views", filtered, 0, (*request).listPlainViews},
	{"GET", "view", on(tableResource, auth.Describe), 0, (*request).getView},
	{"POST", "view", on(tableResource, auth.Write), 0, (*request).createView},
	{"POST", "view/check", on(tableResource, auth.Write), 0, (*request).checkView},
	{"POST", "view/pause", on(tableResource, auth.Alter), 0, (*request).pauseView},
	{"POST", "view/resume", on(tableResource, auth.Alter), 0, (*request).resumeView},
	{"POST", "view/verify", on(tableResource, auth.Read), readsData | unbounded, (*request).verifyView},
	{"PATCH", "view", on(tableResource, auth.Alter), 0, (*request).alterView},
	{"DELETE", "view", on(tableResource, auth.Delete), 0, (*request).deleteView},

	{"GET", "groups", filtered, usesKafka, (*request).listGroups},
	{"GET", "group", on(auth.Group, auth.Describe), usesKafka, (*request).getGroup},
	{"DELETE", "group", on(auth.Group, auth.Delete), usesKafka, (*request).deleteGroup},
	{"POST", "group/reset", on(auth.Group, auth.Read), usesKafka, (*request).resetGroup},
	{"GET", "transactions", filtered, usesKafka, (*request).listTransactions},
	{"GET", "mirrors", onCluster(auth.Describe), usesKafka, (*request).listMirrors},
	{"GET", "access", onCluster(auth.Describe), usesKafka, (*request).getAccess},
	{"POST", "user", changesAccess, usesKafka, (*request).createUser},
	{"PATCH", "user", changesAccess, usesKafka, (*request).changePassword},
	{"DELETE", "user", changesAccess, usesKafka, (*request).deleteUser},
	{"POST", "acl", changesAccess, usesKafka, (*request).createACL},
	{"DELETE", "acl", changesAccess, usesKafka, (*request).deleteACL},
	{"GET", "tokens", filtered, 0, (*request).listTokens},
	{"POST", "token", filtered, 0, (*request).createToken},
	{"DELETE", "token", filtered, 0, (*request).revokeToken},
}

// filtered admits everyone; the handler leaves out what the caller may not describe.
func filtered(*auth.Session, string) error { return nil }

func onCluster(op auth.Operation) func(*auth.Session, string) error {
	return func(s *auth.Session, _ string) error { return s.Authorize(op, auth.Cluster()) }
}

func on(resource func(string) auth.Resource, op auth.Operation) func(*auth.Session, string) error {
	return func(s *auth.Session, name string) error {
		if name == "" {
			return refusal(http.StatusBadRequest, "the parameter name is missing")
		}
		return s.Authorize(op, resource(name))
	}
}

// tableResource names a table as the Flight listener does in ACLs.
func tableResource(name string) auth.Resource {
	if database, topic := protocol.SplitName(name); database == protocol.KafkaDatabase {
		topic, _, _ = tableservice.CutView(topic)
		return auth.Topic(topic)
	}
	return auth.Topic(protocol.FullName(name))
}
