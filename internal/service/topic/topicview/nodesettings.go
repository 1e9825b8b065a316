package topicview

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strconv"

	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/placement"
	"github.com/tidemark-io/tidemark/internal/service/backend"
)

// Settings that administrators change while nodes run are in the metadata log, so they survive a restart and are part of
// a backup: one key for all nodes and one for each node, with the value
//
//	{"version":1,"settings":{"log.retention.ms":"3600000"}}
//
// A key that was never written has no settings. A change is conditional on the version of the key.
const (
	allNodesKey   = placement.AllNodesKey
	oneNodePrefix = "node/settings/" // and the id
)

// nodeSettingsVersion is the only version of the format.
const nodeSettingsVersion = 1

// storedSettings is the value of a key.
type storedSettings struct {
	Version  int               `json:"version"`
	Settings map[string]string `json:"settings"`
}

// SettingsError says that the settings of nodes cannot be read from the metadata log.
type SettingsError struct {
	Key    string
	Reason string
}

func (e *SettingsError) Error() string {
	return fmt.Sprintf("the settings of nodes under the key %s of the metadata log: %s", e.Key, e.Reason)
}

func nodeSettingsKey(id int32) string { return oneNodePrefix + strconv.Itoa(int(id)) }

// readNodeSettings returns the settings under a key.
func readNodeSettings(s *meta.State, key string) (backend.NodeOverrides, error) {
	kv, ok := s.Get(key)
	if !ok {
		return backend.NodeOverrides{}, nil
	}
	var stored storedSettings
	if err := json.Unmarshal(kv.Value, &stored); err != nil {
		return backend.NodeOverrides{}, &SettingsError{Key: key, Reason: err.Error()}
	}
	if stored.Version != nodeSettingsVersion {
		return backend.NodeOverrides{}, &SettingsError{Key: key, Reason: fmt.Sprintf(
			"they are of version %d, and this server reads version %d", stored.Version, nodeSettingsVersion)}
	}
	return backend.NodeOverrides{Version: kv.Version, Settings: stored.Settings}, nil
}

// defaultsInForce are the defaults of topics: those that the node was started with, overridden by the settings for all
// nodes and for this one.
func defaultsInForce(nodes backend.NodeConfigs) (topicconfig.Config, error) {
	config, err := nodes.Static.With(topicconfig.DefaultsOfBroker(nodes.All.Settings))
	if err != nil {
		return config, err
	}
	return config.With(topicconfig.DefaultsOfBroker(nodes.This.Settings))
}

// readableDefaults is defaultsInForce without the settings that another version accepted and this one refuses. It returns
// their names.
func readableDefaults(nodes backend.NodeConfigs) (config topicconfig.Config, refused []string) {
	config = nodes.Static
	for _, layer := range []backend.NodeOverrides{nodes.All, nodes.This} {
		defaults := topicconfig.DefaultsOfBroker(layer.Settings)
		for _, name := range slices.Sorted(maps.Keys(defaults)) {
			better, err := config.With(map[string]string{name: defaults[name]})
			if err != nil {
				refused = append(refused, name)
				continue
			}
			config = better
		}
	}
	return config, refused
}

// LoadNodeSettings applies the settings of nodes in a state.
func (c *Catalog) LoadNodeSettings(view *meta.State, log *slog.Logger) (err error) {
	nodes := *c.nodes.Load()
	if nodes.All, err = readNodeSettings(view, allNodesKey); err != nil {
		return err
	}
	if nodes.This, err = readNodeSettings(view, nodeSettingsKey(c.node)); err != nil {
		return err
	}
	if nodes.InForce, err = defaultsInForce(nodes); err != nil {
		var refused []string
		nodes.InForce, refused = readableDefaults(nodes)
		log.Warn("defaults that were set while a server ran do not apply", "settings", refused, "error", err)
	}
	c.nodes.Store(&nodes)
	c.warnIgnored(view, log)
	return nil
}

// NodeConfigs returns the settings in force.
func (c *Catalog) NodeConfigs() backend.NodeConfigs { return *c.nodes.Load() }

// Outdated reports whether a state has other settings of nodes than those in force.
func (c *Catalog) Outdated(view *meta.State) bool {
	all, _ := view.Get(allNodesKey)
	this, _ := view.Get(nodeSettingsKey(c.node))
	nodes := c.nodes.Load()
	return all.Version != nodes.All.Version || this.Version != nodes.This.Version
}

// PlanNodeConfigs validates a change, and returns the resulting settings and the command that stores them.
func (c *Catalog) PlanNodeConfigs(view *meta.State, change backend.SetNodeConfigs) (next backend.NodeConfigs, store meta.CasKv, err error) {
	next = c.NodeConfigs()
	key, layer := nodeSettingsKey(c.node), &next.This
	if change.All {
		key, layer = allNodesKey, &next.All
	}
	if layer.Version != change.Version {
		return next, store, backend.ErrConfigChanged
	}
	layer.Settings = change.Settings
	if next.InForce, err = defaultsInForce(next); err != nil {
		return next, store, err
	}
	if err := c.Fits(view, next); err != nil {
		return next, store, err
	}
	value, err := json.Marshal(storedSettings{Version: nodeSettingsVersion, Settings: change.Settings})
	return next, meta.CasKv{Key: key, Expected: change.Version, Value: value}, err
}
