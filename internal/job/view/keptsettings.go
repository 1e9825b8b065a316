package view

import (
	"context"
	"slices"

	"github.com/tidemark-io/tidemark/internal/base/warning"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// A keptSetting returns the alteration that gives a replacement a setting of the old table. That is nil if the old one lacks the
// setting, or the replacement has its own.
type keptSetting func(old, next *tablecatalog.Table) (*protocol.Alteration, error)

// keptSettings has what REPLACE WITH can keep, by the names in SQL.
var keptSettings = map[string]keptSetting{"retention": keptRetention, "row_ttl": keptRowTTL, "lake": keptLake}

func keptRetention(old, next *tablecatalog.Table) (*protocol.Alteration, error) {
	hasRetention := func(o protocol.Options) bool { return o.RetentionMs > 0 || o.RetentionBytes > 0 }
	switch {
	case !hasRetention(old.Options) || hasRetention(next.Options):
		return nil, nil
	case old.Keyed() != next.Keyed():
		return nil, invalid("only one of the two tables has a primary key, and with that a retention shortens only the changelog")
	}
	return &protocol.Alteration{RetentionMs: &old.Options.RetentionMs, RetentionBytes: &old.Options.RetentionBytes}, nil
}

func keptRowTTL(old, next *tablecatalog.Table) (*protocol.Alteration, error) {
	if old.Options.RowTTLMs == 0 || next.Options.RowTTLMs > 0 {
		return nil, nil
	}
	return &protocol.Alteration{RowTTLMs: &old.Options.RowTTLMs, RowTTLColumn: &old.Options.RowTTLColumn}, nil
}

// keptLake leaves out the order and the Bloom filters of columns that are gone.
func keptLake(old, next *tablecatalog.Table) (*protocol.Alteration, error) {
	o := old.Options
	if !o.Lake || next.Options.Lake {
		return nil, nil
	}
	remaining := func(columns []string) []string {
		return slices.DeleteFunc(slices.Clone(columns), func(name string) bool { return !next.Newest().Schema.HasField(name) })
	}
	a := &protocol.Alteration{
		Lake: &o.Lake, LakeFreshnessMs: &o.LakeFreshnessMs, LakeHistoryMs: &o.LakeHistoryMs, LakeStaleReads: &o.LakeStaleReads,
		LakePortableTypes: &o.LakePortableTypes, SortBy: o.SortBy, BloomFilter: remaining(o.BloomFilter),
	}
	if !tablecatalog.IsUnsorted(o.SortBy) {
		a.SortBy = remaining(o.SortBy)
	}
	if !next.Keyed() {
		a.LogRetentionMs = &o.LogRetentionMs
	}
	return a, nil
}

// keepSettings gives the table that is about to take a name some settings of the one that has it, and warns of those that do not fit.
// Like its ACLs, they were chosen for that name, so the caller needs no right to change options.
func (rl *Relations) keepSettings(ctx context.Context, name, with string, settings []string) error {
	if at := slices.IndexFunc(settings, func(each string) bool { return keptSettings[each] == nil }); at >= 0 {
		return invalid("KEEP takes retention, row_ttl and lake, not %.100q", settings[at])
	}
	for _, setting := range settings {
		old, err := rl.replaceable(name)
		if err != nil {
			return err
		}
		next, err := rl.replacement(ctx, with)
		if err != nil || old.table == nil || next.table == nil {
			return err
		}
		a, err := keptSettings[setting](old.table, next.table)
		if a != nil {
			body := flightrpc.AlterTable{Named: protocol.Named{Name: with}, Alteration: *a}
			_, err = rl.o.Tables.DDL.AlterTable(warning.Ignore(auth.WithoutSession(ctx)), body)
		}
		switch {
		case err == nil:
		case tableservice.KindOf(err) == tableservice.Invalid:
			warning.Add(ctx, "table %q loses its %s: %s", name, setting, tableservice.Message(err))
		default:
			return err
		}
	}
	return nil
}
