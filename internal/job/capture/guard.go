package capture

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/internal/job/capture/pgsource"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// PostgreSQL refuses the updates and deletes of a published table that has lost its key. Only an event trigger can prevent that.
// Without one, the capture keeps it short, or says how to end it.

const keyInterval = time.Second

// unpublishKeyless does not depend on a session, which may be paused, failing or waiting for the tables.
func (w *worker) unpublishKeyless(ctx context.Context, conn *pgsource.Conn) (warnings []string, err error) {
	const maxWarnings = 10
	tables, err := conn.Keyless(ctx, w.def.Publication)
	for _, t := range tables {
		sql := pgsource.UnpublishSQL(w.def.Publication, t)
		if w.def.OwnsPublication && conn.Apply(ctx, sql) == nil {
			w.log.Warn("a table has lost its key, and was unpublished", "source", t.String())
		} else if len(warnings) < maxWarnings {
			warnings = append(warnings, problemText(protocol.CaptureProblem{Text: refusedWritesText(t), SQL: sql}))
		}
	}
	return warnings, err
}

func refusedWritesText(r pgsource.Relation) string {
	return fmt.Sprintf("PostgreSQL refuses updates and deletes of %s while it is published without a replica identity", r)
}

// refusedWrites returns how to let the application write to a table that is published without a key, or nil if it can.
func refusedWrites(publication string, t *pgsource.Table) *protocol.CaptureProblem {
	lacksKey := len(t.Key) == 0 || t.IsKeyDeferrable
	if !t.IsPublished || t.HasUnlogged || t.HasFullIdentity || !lacksKey {
		return nil
	}
	problem := &protocol.CaptureProblem{Text: refusedWritesText(t.Relation)}
	switch {
	case t.Membership != 0:
		problem.SQL = pgsource.UnpublishSQL(publication, t.Relation)
	case t.IsPartitioned:
		problem.Text += "; add a key, or set REPLICA IDENTITY FULL on each partition"
	default:
		problem.SQL = fmt.Sprintf("ALTER TABLE %s REPLICA IDENTITY FULL;", t.Quoted())
	}
	return problem
}

// needsGuard reports whether the event trigger would protect a table.
func needsGuard(name string, publication pgsource.Publication, tables []*pgsource.Table) bool {
	return strings.HasPrefix(name, pgsource.PublicationPrefix) && slices.ContainsFunc(tables, func(t *pgsource.Table) bool {
		return !t.HasFullIdentity && (publication.OID == 0 || t.Membership != 0)
	})
}
