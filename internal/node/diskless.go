package node

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"path/filepath"
	"strings"

	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/topic/topicview"
)

// CheckDiskless reports the settings that contradict Diskless, by their names.
func CheckDiskless(c Config) error {
	if !c.Diskless {
		return nil
	}
	var wrong []error
	if !c.Cluster.Enabled && c.MetaStore.URL == "" {
		wrong = append(wrong, errors.New("diskless needs meta-url: without it the metadata is in the data directory"))
	}
	if storeKind(c) != meta.StoreShared || isInDataDir(c, c.Store) || (c.WALStore != "" && isInDataDir(c, c.WALStore)) {
		wrong = append(wrong, errors.New("diskless needs a store that outlives the node: a bucket, or with store.shared a directory outside data-dir"))
	}
	check := func(source string, settings map[string]string) {
		config, _ := topicconfig.Parse(settings) // invalid ones are reported elsewhere
		_, named := settings[topicconfig.StorageName]
		if config.RemoteStorageEnable || (named && config.Storage == topicconfig.StorageDisk) {
			wrong = append(wrong, fmt.Errorf("diskless allows neither %s=disk nor remote.storage.enable=true in %s", topicconfig.StorageName, source))
		}
	}
	check("topic-default", c.TopicDefaults)
	for _, p := range c.TopicPatterns {
		check(fmt.Sprintf("the topic pattern %q", p.Pattern), p.Settings)
	}
	return errors.Join(wrong...)
}

func isInDataDir(c Config, store string) bool {
	if u, err := url.Parse(store); err == nil && u.Scheme == "file" {
		store = u.Path
	} else if strings.Contains(store, "://") {
		return false
	}
	store, _ = filepath.Abs(store) // it fails only without a working directory
	data, _ := filepath.Abs(c.DataDir)
	inside, err := filepath.Rel(data, store)
	return err == nil && filepath.IsLocal(inside)
}

// topicDefaults returns the defaults of topics, with object storage if the node is diskless.
func topicDefaults(c Config) map[string]string {
	defaults := c.AllTopicDefaults()
	if _, isSet := defaults[topicconfig.StorageName]; c.Diskless && !isSet {
		defaults[topicconfig.StorageName] = string(topicconfig.StorageObject)
	}
	return defaults
}

// declareDiskless tells the other nodes whether this one has a durable disk. Without one, it refuses a cluster with disk topics.
func (n *metaStage) declareDiskless(ctx context.Context) error {
	if n.config.Diskless {
		if err := topicview.CheckNoDiskTopics(n.meta.View()); err != nil {
			return err
		}
	}
	_, err := n.meta.Propose(ctx, topicview.DeclareDiskless(n.meta.View(), n.config.NodeID, n.config.Diskless)...)
	return err
}
