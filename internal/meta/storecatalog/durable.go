package storecatalog

import (
	"slices"
	"strings"

	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
)

// durablePrefixes begin the metadata keys whose changes are saved before they are acknowledged. Add the prefix of a feature
// whose state must never go back, such as ids that were handed out. Its changes then fail while the store is unavailable.
var durablePrefixes = []string{"tables/", "schemas/commit", "ingestions/", "captures/"}

// objectTopicTables begins the names of the tables behind object topics, which nodes create again from the topics.
const objectTopicTables = "kafka."

// MustSave reports whether commands, proposed in a state, may be acknowledged only once the catalog has them. Nothing about
// disk topics, users or ACLs does: they keep working while the store is unavailable.
func MustSave(before *meta.State, commands []meta.Command) bool {
	return slices.ContainsFunc(commands, func(c meta.Command) bool { return mustSave(before, c) })
}

// urgentPrefixes begin the metadata keys that decide who may do what, and the defaults of topics. Those of mirrors decide who may write
// to a topic.
var urgentPrefixes = []string{"security/acl/", "security/credential/", "security/token/", "mirror/", "node/settings/"}

// ShouldSave reports whether commands change users, tokens, ACLs, mirrors or settings. They should be saved before they are acknowledged,
// so that a recovery does not undo a revocation, a promotion or a longer retention, but must succeed without the store.
func ShouldSave(commands []meta.Command) bool {
	return slices.ContainsFunc(commands, func(command meta.Command) bool {
		switch c := command.(type) {
		case meta.SetTopicConfigs:
			return true
		case meta.PutKv:
			return hasPrefix(c.Key, urgentPrefixes)
		case meta.CasKv:
			return hasPrefix(c.Key, urgentPrefixes)
		case meta.DeleteKv:
			return hasPrefix(c.Key, urgentPrefixes)
		case meta.DeleteKvIfMatches:
			return hasPrefix(c.Key, urgentPrefixes)
		}
		return false
	})
}

func mustSave(before *meta.State, command meta.Command) bool {
	switch c := command.(type) {
	case meta.CreateTable:
		return !strings.HasPrefix(c.Name, objectTopicTables)
	case meta.ChangeTables:
		return !isProgressOfView(c) && !deletesTierCheckpoint(c) && !tablecatalog.IsStagingOnly(before, c)
	case meta.MoveTopic, meta.DropTable, meta.AddSchema, meta.AddBuckets, meta.DropPartition: // a new partition is saved with its first row
		return true
	case meta.CreateTopic:
		return c.Configs[topicconfig.StorageName] == string(topicconfig.StorageObject)
	case meta.PlacePartitions:
		return c.Configs[topicconfig.StorageName] == string(topicconfig.StorageObject) || isObjectTopic(before, c.ID)
	case meta.DeleteTopic:
		return isObjectTopic(before, c.ID)
	case meta.CreatePartitions:
		return isObjectTopic(before, c.ID)
	case meta.SetTopicConfigs:
		return isObjectTopic(before, c.ID)
	case meta.PutKv:
		return isDurableKey(c.Key)
	case meta.PutKvIfAbsent:
		return isDurableKey(c.Key)
	case meta.CasKv:
		return isDurableKey(c.Key)
	case meta.DeleteKv:
		return isDurableKey(c.Key)
	case meta.DeleteKvIfMatches:
		return isDurableKey(c.Key)
	}
	return false
}

// viewProgressPrefixes begin the keys that the rounds of views change. After a recovery, a view repeats the rounds that were lost.
var viewProgressPrefixes = []string{"views/", "view-requests/", "view-pages/"}

func isProgressOfView(c meta.ChangeTables) bool {
	putsOthers := slices.ContainsFunc(c.Put, func(p meta.PutKv) bool { return !hasPrefix(p.Key, viewProgressPrefixes) })
	deletesOthers := slices.ContainsFunc(c.Delete, func(d meta.DeleteKv) bool { return !hasPrefix(d.Key, viewProgressPrefixes) })
	return len(c.Put) > 0 && !putsOthers && !deletesOthers && len(c.Drop)+len(c.Rename)+len(c.Create) == 0
}

// deletesTierCheckpoint reports a change that concerns only a disk topic. It is a ChangeTables in order to compare the key's version.
func deletesTierCheckpoint(c meta.ChangeTables) bool {
	others := len(c.Drop) + len(c.Rename) + len(c.Create) + len(c.Put)
	return others == 0 && len(c.Delete) == 1 && strings.HasPrefix(c.Delete[0].Key, "tiered/")
}

func isObjectTopic(s *meta.State, id meta.TopicID) bool {
	t, ok := s.TopicByID(id)
	if !ok {
		return false
	}
	storage, _ := t.Config(topicconfig.StorageName)
	return storage == string(topicconfig.StorageObject)
}

func isDurableKey(key string) bool { return hasPrefix(key, durablePrefixes) }

func hasPrefix(key string, prefixes []string) bool {
	return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(key, prefix) })
}
