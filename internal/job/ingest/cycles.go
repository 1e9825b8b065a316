package ingest

import (
	"slices"

	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
)

// A primary-key table has a topic of its name with its changelog, and so has an errors table. An ingestion that read what it has
// written, directly or through others, would never finish.

func (x definitionIndex) isChangelog(name string) bool {
	topic, exists := x.view.Topic(name)
	if !exists {
		return false
	}
	storage, _ := topic.Config(topicconfig.StorageName)
	return storage == string(topicconfig.StorageChangelog)
}

// writtenTables is a set of tables, and of the first names of errors tables.
type writtenTables map[string]bool

func tablesOf(definitions ...*definition) writtenTables {
	tables := writtenTables{}
	for _, d := range definitions {
		tables[d.Table] = true
		tables[d.errorsBase()] = true
	}
	return tables
}

// derivesFrom reports whether a topic is the changelog of one of some tables, or of a table that ingestions fill from such a topic.
func (x definitionIndex) derivesFrom(topic string, tables writtenTables) bool {
	seen := map[string]bool{}
	for pending := []string{topic}; len(pending) > 0; pending = pending[1:] {
		name := pending[0]
		if seen[name] || !x.isChangelog(name) {
			continue
		}
		seen[name] = true
		base := withoutErrorsNumber(name)
		if tables[name] || tables[base] {
			return true
		}
		for _, writer := range slices.Concat(x.byTable[name], x.byErrors[base]) {
			pending = append(pending, writer.Topic)
		}
	}
	return false
}

// checkFeedback refuses a definition that would read its own rows.
func (ds *definitions) checkFeedback(d *definition) error {
	if ds.index().derivesFrom(d.Topic, tablesOf(d)) {
		return invalid("topic %q is a changelog that shows what is written to table %q, so the ingestion would read its own rows again and again", d.Topic, d.Table)
	}
	return nil
}

// withoutFeedback leaves out the members that would read what a pattern's members write, whether those exist already or are new.
func (x definitionIndex) withoutFeedback(pattern *definition, members []*definition) []*definition {
	if !slices.ContainsFunc(members, func(m *definition) bool { return x.isChangelog(m.Topic) }) {
		return members
	}
	writers := slices.Clone(members)
	for _, name := range pattern.members(x.view) { // the topics of some may be gone
		if member := x.byName[name]; member != nil {
			writers = append(writers, member)
		}
	}
	tables := tablesOf(writers...)
	return slices.DeleteFunc(members, func(m *definition) bool { return x.derivesFrom(m.Topic, tables) })
}
