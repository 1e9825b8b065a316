package tableservice

import (
	"context"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/units"
	"github.com/tidemark-io/tidemark/internal/base/warning"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const onlyChangelog = "table %q has a primary key, so its retention shortens only the changelog, and removes no current row"

// WarnOfRetention tells whoever gives a primary-key table a retention, and no row TTL, that its rows do not expire.
func WarnOfRetention(ctx context.Context, table string, o protocol.Options) {
	if len(o.PrimaryKey) > 0 && o.RowTTLMs == 0 && (o.RetentionMs > 0 || o.RetentionBytes > 0) {
		warning.Add(ctx, onlyChangelog+"; to let rows expire, set --row-ttl, or row_ttl in SQL and Python", protocol.FullName(table))
	}
}

// mirrorsSource reports whether a view or a capture keeps a table equal to its source.
func (s *DDL) mirrorsSource(t *tablecatalog.Table) bool {
	return s.catalog.IsView(t.ID) || slices.ContainsFunc(s.feeds.chain(t)[0].feeds, func(f Feed) bool { return f.IsCapture })
}

func (s *DDL) checkRowTTL(t *tablecatalog.Table, a protocol.Alteration) error {
	if valueOr(a.RowTTLMs, 0) != 0 && s.mirrorsSource(t) {
		return invalid("a view or capture keeps table %q equal to its source, so it cannot have a row TTL; let the rows expire in the source", t.Name)
	}
	return nil
}

// explainExpiry warns of the effects of an alteration on expiry that a user may not expect.
func (s *DDL) explainExpiry(ctx context.Context, before, after *tablecatalog.Table, a protocol.Alteration) {
	was, now := before.Options, after.Options
	switch {
	case !after.Keyed(), valueOr(a.RetentionMs, 0) <= 0 && valueOr(a.RetentionBytes, 0) <= 0:
	case s.mirrorsSource(after):
		warning.Add(ctx, onlyChangelog, after.Name)
	default:
		WarnOfRetention(ctx, after.Name, now)
	}
	kept := now.EffectiveRetentionMs()
	isNews := kept != was.EffectiveRetentionMs() || a.RetentionMs != nil // in other tables, a retention of 0 keeps changes for ever
	if now.RetentionMs == 0 && kept > 0 && isNews {
		warning.Add(ctx, "the changelog of table %q now keeps changes for %s, so that expired rows leave it too; --retention sets another time",
			after.Name, units.FormatDuration(time.Duration(kept)*time.Millisecond))
	}
	byLastWrite := func(o protocol.Options) bool { return o.RowTTLMs > 0 && o.RowTTLColumn == "" }
	if byLastWrite(now) && !byLastWrite(was) {
		warning.Add(ctx, "the rows that table %q already has may count their age from its latest write so far, and not from their own", after.Name)
	}
}
