package topicview

import (
	"fmt"
	"iter"
	"maps"
	"path"
	"sync"
	"sync/atomic"

	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/objectstate"
	"github.com/tidemark-io/tidemark/internal/service/backend"
)

// Catalog translates the topics of the metadata log into those of the broker. A topic is translated once for each of its
// versions and of the settings of nodes, so a view costs nothing however many topics there are.
type Catalog struct {
	node     int32
	patterns []TopicPattern
	nodes    atomic.Pointer[backend.NodeConfigs] // the defaults of topics, and what was set while the node ran

	mu    sync.RWMutex
	known map[meta.TopicID]translated
}

// minKnown is how many deleted topics may be kept before they are swept.
const minKnown = 64

// InternalTopic reports whether a topic is one of those that Kafka's servers keep for themselves. Other names with the
// same prefix are free.
func InternalTopic(name string) bool {
	return name == "__consumer_offsets" || name == "__transaction_state" || name == "__share_group_state"
}

// translated is a topic and what it was translated from.
type translated struct {
	brokers uint64
	from    *meta.Topic
	under   *backend.NodeConfigs
	buckets bucketSource
	to      *backend.Topic
}

// New returns the catalog of a node with the given, validated, topic defaults.
func New(node int32, defaults map[string]string, patterns []TopicPattern) *Catalog {
	static, err := topicconfig.Parse(defaults)
	if err != nil {
		static = topicconfig.Default() // the configuration was checked
	}
	made := &Catalog{node: node, patterns: patterns, known: map[meta.TopicID]translated{}}
	made.nodes.Store(&backend.NodeConfigs{Static: static, InForce: static})
	return made
}

// Resolve returns the settings of a topic of this name with the given overrides.
func (c *Catalog) Resolve(name string, overrides map[string]string) (topicconfig.Config, error) {
	return c.ResolveUnder(*c.nodes.Load(), name, overrides)
}

// ResolveUnder is resolve under other settings of nodes. The server's defaults for topics of this name override them.
func (c *Catalog) ResolveUnder(nodes backend.NodeConfigs, name string, overrides map[string]string) (topicconfig.Config, error) {
	config, err := c.inherited(nodes, name, overrides)
	if err != nil {
		return topicconfig.Config{}, err
	}
	return config.With(topicconfig.MendStateTopic(name, overrides))
}

// inherited is defaults without those that do not apply to this kind of topic.
func (c *Catalog) inherited(nodes backend.NodeConfigs, name string, overrides map[string]string) (topicconfig.Config, error) {
	config, err := c.defaults(nodes, name)
	if !topicconfig.Storage(overrides[topicconfig.StorageName]).OnDisk() {
		// A later default for disk topics must not make the topic's storage invalid, or change what release 0.3.0 kept.
		plain := topicconfig.Default()
		config.RemoteStorageEnable, config.DeliveryMode = false, plain.DeliveryMode
		if config.CleanupPolicy == topicconfig.CleanupCompact {
			config.RetentionMs, config.RetentionBytes = -1, -1 // such a default expires nothing
		}
		if config.CleanupPolicy.Compacts() {
			config.CleanupPolicy = plain.CleanupPolicy
		}
	}
	config.Storage = topicconfig.StorageDisk // its default applies at creation only, see PinStorage
	if InternalTopic(name) {
		config.RemoteStorageEnable = false
		config.DeliveryMode = topicconfig.DeliveryImmediate
	}
	if topicconfig.IsStateTopic(name) {
		config.CleanupPolicy = topicconfig.CleanupCompact
	}
	return config, err
}

// defaults returns the settings of a topic of this name without its own. With an error, they lack the conflicting ones.
func (c *Catalog) defaults(nodes backend.NodeConfigs, name string) (config topicconfig.Config, conflict error) {
	config = nodes.InForce
	for _, p := range c.patterns {
		if matched, err := path.Match(p.Pattern, name); err != nil || !matched {
			continue // the patterns were checked at start
		}
		next, err := config.With(p.Settings)
		if err != nil {
			next, _ = applyValid(config, p.Settings)
			conflict = err
		}
		config = next
	}
	return config, conflict
}

// Fits returns an error naming a topic whose settings conflict with other settings of nodes, or nil.
func (c *Catalog) Fits(s *meta.State, nodes backend.NodeConfigs) error {
	for t := range s.Topics() {
		_, err := c.ResolveUnder(nodes, t.Name, objectstate.Settings(t))
		if err == nil {
			continue
		}
		if _, before := c.Resolve(t.Name, objectstate.Settings(t)); before == nil {
			return fmt.Errorf("topic %q: %w", t.Name, err)
		}
	}
	return nil
}

// Topic translates a topic of the given state.
func (c *Catalog) Topic(s *meta.State, t *meta.Topic) *backend.Topic {
	under := c.nodes.Load()
	c.mu.RLock()
	known := c.known[t.ID]
	c.mu.RUnlock()
	isSameCluster := known.brokers == s.BrokersIndex()
	if known.from == t && known.under == under && isSameCluster && known.buckets == bucketSourceOf(s, known.to) {
		return known.to
	}
	to := c.translate(s, t)
	if !to.Config.Storage.OnDisk() {
		leadByBuckets(s, c.node, to)
		listObjectReplicas(s, objectstate.Of(t), under.All.Drained(), to)
	}
	if to.Config.Storage.OnDisk() && s.Clustered() {
		placeOnBrokers(s, t, to)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.known[t.ID] = translated{from: t, under: under, brokers: s.BrokersIndex(), buckets: bucketSourceOf(s, to), to: to}
	if len(c.known) > 2*s.TopicCount()+minKnown {
		maps.DeleteFunc(c.known, func(id meta.TopicID, _ translated) bool {
			_, there := s.TopicByID(id)
			return !there
		})
	}
	return to
}

// Definition is [Catalog.Topic] for callers that run after every change of the metadata and do not look at the leaders of a changelog,
// which may be out of date. Those change whenever a bucket opens, and finding them takes time in proportion to the table's buckets.
func (c *Catalog) Definition(s *meta.State, t *meta.Topic) *backend.Topic {
	c.mu.RLock()
	known := c.known[t.ID]
	c.mu.RUnlock()
	isCurrent := known.from == t && known.under == c.nodes.Load() && known.brokers == s.BrokersIndex()
	if isCurrent && known.to.Config.Storage == topicconfig.StorageChangelog {
		return known.to
	}
	return c.Topic(s, t)
}

func (c *Catalog) translate(s *meta.State, t *meta.Topic) *backend.Topic {
	config, _ := c.resolveExisting(s, t) // LoadNodeSettings warns
	self := []int32{c.node}
	to := &backend.Topic{
		Name: t.Name, ID: t.ID, Internal: InternalTopic(t.Name),
		Config: config, ConfigVersion: t.ConfigVersion, Partitions: make([]backend.Partition, t.Partitions()),
		Inherited: objectstate.Of(t).Inherited,
	}
	for i := range to.Partitions {
		to.Partitions[i] = backend.Partition{
			Leader: c.node, LeaderEpoch: t.LeaderEpoch(int32(i)), Replicas: self, InSync: self,
		}
	}
	return to
}

// topicsView presents one state of the metadata log to the broker.
type topicsView struct {
	state   *meta.State
	catalog *Catalog
}

// ByName finds a topic by its name.
func (v topicsView) ByName(name string) (*backend.Topic, bool) {
	t, ok := v.state.Topic(name)
	if !ok {
		return nil, false
	}
	return v.catalog.Topic(v.state, t), true
}

// ByID finds a topic by its id.
func (v topicsView) ByID(id backend.TopicID) (*backend.Topic, bool) {
	t, ok := v.state.TopicByID(id)
	if !ok {
		return nil, false
	}
	return v.catalog.Topic(v.state, t), true
}

// ByCollision finds the topic that prevents the creation of a topic of this name.
func (v topicsView) ByCollision(name string) (*backend.Topic, bool) {
	if t, ok := v.ByName(name); ok {
		return t, true
	}
	other, ok := v.state.CollidingTopic(name)
	if !ok {
		return nil, false
	}
	return v.ByName(other)
}

// All yields every topic in the order of names.
func (v topicsView) All() iter.Seq[*backend.Topic] {
	return func(yield func(*backend.Topic) bool) {
		for t := range v.state.Topics() {
			if !yield(v.catalog.Topic(v.state, t)) {
				return
			}
		}
	}
}

// Len returns the number of topics.
func (v topicsView) Len() int { return v.state.TopicCount() }

// TopicPattern is settings for the topics whose names match a pattern.
type TopicPattern struct {
	Pattern  string // as for path.Match: * any text, ? one character, [abc] one of these
	Settings map[string]string
}

// View presents a state of the metadata log to the broker.
func (c *Catalog) View(s *meta.State) backend.Topics { return topicsView{state: s, catalog: c} }
