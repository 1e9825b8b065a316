package ingest

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/tidemark-io/tidemark/internal/format/table/softdelete"
	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Several topics may fill one table. If that has a primary key, their rows would replace and delete each other, unless the key
// has the topic or a person has said that they may.

// otherTopics returns the definitions that fill a definition's table from other topics.
func (ds *definitions) otherTopics(d *definition) []*definition {
	return slices.DeleteFunc(slices.Clone(ds.index().byTable[d.Table]), func(other *definition) bool { return other.Topic == d.Topic || other.Refills != "" })
}

func (d *definition) includesTopic() bool { return slices.Contains(d.Include, convert.PartTopic) }

// collidesWith reports whether the rows of two definitions with one table and different topics may replace each other unasked.
// The table is nil if it does not exist yet. One with aggregates is meant to merge rows.
func (d *definition) collidesWith(other *definition, t *tablecatalog.Table) bool {
	options := d.optionsIn(t)
	switch {
	case d.SharedKeys || other.SharedKeys || len(options.Aggregates) > 0:
		return false
	case len(options.PrimaryKey) > 0:
		return !slices.Contains(options.PrimaryKey, convert.TopicColumn)
	}
	return t == nil && d.Format == protocol.FormatDebezium && !d.includesTopic()
}

// checkCollisions refuses a definition that collides with one of some others.
func (ds *definitions) checkCollisions(ctx context.Context, d *definition, others []*definition) error {
	t := ds.tableOf(d)
	at := slices.IndexFunc(others, func(other *definition) bool { return d.collidesWith(other, t) })
	if at < 0 {
		return nil
	}
	other := "another topic"
	if auth.Allowed(ctx, auth.Describe, auth.Topic(others[at].Topic)) {
		other = fmt.Sprintf("topic %q", others[at].Topic)
	}
	return invalid("table %q is also filled from %s, whose rows those of topic %q with the same primary key would replace; "+
		"to keep both, use --include topic and a table with %s in its primary key, or else allow it with --shared-keys", d.Table, other, d.Topic, convert.TopicColumn)
}

// checkMemberCollisions is checkCollisions for the members of a new pattern.
func (ds *definitions) checkMemberCollisions(ctx context.Context, members []*definition) error {
	first := map[string][]*definition{}
	for _, m := range members {
		if err := ds.checkCollisions(ctx, m, first[m.Table]); err != nil {
			return err
		}
		first[m.Table] = []*definition{m}
	}
	return nil
}

// collisionWarning is for the definitions that release 0.4.0 has let collide, which go on. It is empty for all others.
func (ds *definitions) collisionWarning(ctx context.Context, d *definition) string {
	if d.YieldsKeys {
		return ""
	}
	others := slices.DeleteFunc(ds.otherTopics(d), func(other *definition) bool { return other.YieldsKeys })
	if err := ds.checkCollisions(ctx, d, others); err != nil {
		return err.Error()
	}
	return ""
}

// truncatedRows returns the filter for the rows that a truncation in a definition's topic deletes. It fails if they cannot be told
// from those of other topics.
func (ds *definitions) truncatedRows(d *definition) (string, error) {
	t := ds.tableOf(d)
	if t == nil {
		return "", nil
	}
	others := ds.otherTopics(d)
	hasTopic := d.includesTopic() && t.Newest().Schema.HasField(convert.TopicColumn)
	own := fmt.Sprintf(`"%s" = '%s'`, convert.TopicColumn, strings.ReplaceAll(d.Topic, "'", "''"))
	var terms []string
	switch {
	case hasTopic && len(others) > 0:
		terms = append(terms, own)
	case hasTopic: // rows may be older than the column
		terms = append(terms, fmt.Sprintf(`(%s OR "%s" IS NULL)`, own, convert.TopicColumn))
	case len(others) > 0 && !d.includesTopic():
		return "", fmt.Errorf("a truncation was not applied: other topics fill table %q too, and without --include topic their rows cannot be told apart", d.Table)
	case len(others) > 0:
		terms = append(terms, "false")
	}
	if d.SoftDeletes && t.Newest().Schema.HasField(softdelete.Column) {
		terms = append(terms, softdelete.NotDeleted)
	}
	return strings.Join(terms, " AND "), nil
}

// checkEarlierTopics stops the later of two definitions that collide. That may show only once the table exists, as its key can come
// from the records.
func (ds *definitions) checkEarlierTopics(ctx context.Context, d *definition) error {
	if !d.YieldsKeys || d.TableID == 0 {
		return nil
	}
	isLater := func(other *definition) bool {
		return other.YieldsKeys && cmp.Or(cmp.Compare(other.CreatedMs, d.CreatedMs), cmp.Compare(other.Name, d.Name)) > 0
	}
	return ds.checkCollisions(ctx, d, slices.DeleteFunc(ds.otherTopics(d), isLater))
}
