package ingest

import (
	"regexp"
	"strings"
	"sync"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
)

// definitionIndex finds the definitions of single topics by what they read and write. Neither it nor they may be changed.
type definitionIndex struct {
	view      *meta.State
	byName    map[string]*definition
	byTable   map[string][]*definition
	byTableID map[meta.TableID][]*definition
	byTopic   map[meta.TopicID][]*definition
	// byErrors is by [definition.errorsBase].
	byErrors map[string][]*definition
	patterns map[*definition]*regexp.Regexp
}

// indexCache keeps the latest index, so that only changed definitions are decoded again. A pattern can have thousands of members.
type indexCache struct {
	mu     sync.Mutex
	latest definitionIndex
}

func (c *indexCache) of(log *meta.Log) definitionIndex {
	c.mu.Lock()
	defer c.mu.Unlock()
	view := log.View()
	previous := c.latest
	if previous.view == view {
		return previous
	}
	if previous.view != nil && len(jobrecord.ChangedNames(previous.view, view, definitionPrefix)) == 0 {
		c.latest.view = view
		return c.latest
	}
	x := definitionIndex{view: view, byName: map[string]*definition{}, byTable: map[string][]*definition{}, byErrors: map[string][]*definition{}}
	x.byTopic = map[meta.TopicID][]*definition{}
	x.byTableID = map[meta.TableID][]*definition{}
	x.patterns = map[*definition]*regexp.Regexp{}
	for key, kv := range view.List(definitionPrefix) {
		name := strings.TrimPrefix(key, definitionPrefix)
		d := previous.byName[name]
		if d == nil || d.Version != kv.Version {
			var err error
			d, err = loadDefinition(view, name)
			if err != nil { // it does not run, and reports that itself
				continue
			}
		}
		x.byName[name] = d
		if d.Topics == "" {
			x.byTable[d.Table] = append(x.byTable[d.Table], d)
			x.byTableID[d.TableID] = append(x.byTableID[d.TableID], d)
			x.byTopic[d.TopicID] = append(x.byTopic[d.TopicID], d)
			x.byErrors[d.errorsBase()] = append(x.byErrors[d.errorsBase()], d)
		} else if pattern := previous.patterns[d]; pattern != nil {
			x.patterns[d] = pattern
		} else if pattern, err := d.compilePattern(); err == nil {
			x.patterns[d] = pattern
		}
	}
	c.latest = x
	return x
}
