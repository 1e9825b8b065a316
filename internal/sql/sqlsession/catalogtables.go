package sqlsession

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/postgres/pgtypes"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/internal/sql/sqlrows"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// ActionCatalogTables is the name under which workers call [CatalogTables].
const ActionCatalogTables = "postgres_catalog"

// CatalogRequest has the version of the answer that a worker has kept, if any.
type CatalogRequest struct {
	Known string `json:"known"`
}

// CatalogAnswer has what the caller may describe. A worker makes pg_catalog and information_schema of it.
type CatalogAnswer struct {
	// Version is a hash of the rest, which is left out if the request has the same.
	Version string         `json:"version"`
	Schemas []string       `json:"schemas"`
	Tables  []catalogTable `json:"tables"`
}

type catalogTable struct {
	Schema  string          `json:"schema"`
	Name    string          `json:"name"`
	Columns []catalogColumn `json:"columns"`
	Key     []string        `json:"key,omitempty"`
	// Query is set for a view.
	Query       string `json:"query,omitempty"`
	IsPlainView bool   `json:"is_plain_view,omitempty"`
	// Privileges has the caller's rights on the table, by PostgreSQL's names.
	Privileges []string `json:"privileges"`
}

type catalogColumn struct {
	Name     string `json:"name"`
	Type     uint32 `json:"type"`
	Modifier int32  `json:"modifier"`
	NotNull  bool   `json:"not_null"`
	// Default is an expression. If DefaultIsLiteral is set, it still lacks the cast to the column's type.
	Default          string `json:"default,omitempty"`
	DefaultIsLiteral bool   `json:"default_is_literal,omitempty"`
}

var privileges = [...]struct {
	name      string
	operation auth.Operation
}{{"select", auth.Read}, {"insert", auth.Write}, {"delete", auth.Delete}}

// visibleTable is a table or topic before its columns are converted, which most calls do not need.
type visibleTable struct {
	table   *tableservice.QueryableTable
	granted uint8 // has a bit for each of privileges
}

// CatalogTables returns the action that describes the caller's tables to a worker. Each call checks all rights again.
func CatalogTables(service *tableservice.Service) func(context.Context, CatalogRequest) (CatalogAnswer, error) {
	return func(ctx context.Context, request CatalogRequest) (CatalogAnswer, error) {
		databases, err := service.Catalog.ListDatabases(ctx)
		if err != nil {
			return CatalogAnswer{}, err
		}
		visible, err := visibleTables(ctx, service)
		if err != nil {
			return CatalogAnswer{}, err
		}
		answer := CatalogAnswer{Version: catalogVersion(databases.Names, visible)}
		if answer.Version == request.Known {
			return answer, nil
		}
		answer.Schemas = append([]string{}, databases.Names...)
		answer.Tables = make([]catalogTable, len(visible))
		for i, t := range visible {
			answer.Tables[i] = t.converted(service.Feeds)
		}
		return answer, nil
	}
}

func visibleTables(ctx context.Context, service *tableservice.Service) ([]visibleTable, error) {
	tables, err := service.Catalog.Queryable(ctx)
	if err != nil {
		return nil, err
	}
	visible := make([]visibleTable, len(tables))
	for i, t := range tables {
		visible[i].table = t
		for bit, privilege := range privileges {
			if t.May(ctx, privilege.operation) {
				visible[i].granted |= 1 << bit
			}
		}
	}
	return visible, nil
}

func catalogVersion(databases []string, tables []visibleTable) string {
	hash := sha256.New()
	text := fmt.Appendln(nil, databases)
	hash.Write(text)
	for _, visible := range tables {
		t := visible.table
		text = text[:0]
		for _, number := range [...]uint64{uint64(t.ID), uint64(t.SchemaID), uint64(visible.granted), uint64(len(t.Name)), uint64(len(t.Query))} {
			text = binary.AppendUvarint(text, number)
		}
		text = append(append(text, t.Name...), t.Query...)
		if t.Plain != nil {
			text = binary.AppendUvarint(text, t.Plain.Version)
		}
		hash.Write(text)
	}
	return fmt.Sprintf("%x", hash.Sum(nil))
}

func (v visibleTable) converted(feeds *tableservice.Feeds) catalogTable {
	t := v.table
	var columns flightrpc.SQLColumns
	if t.Query != "" || len(t.Key) > 0 { // a view, or perhaps a captured table
		columns = feeds.SQLColumns(t.Name)
	}
	table := catalogTable{Key: columns.ShownKey(t.Key), Query: t.Query, IsPlainView: t.Plain != nil, Privileges: []string{}}
	table.Schema, table.Name = protocol.SplitName(t.Name)
	for i, privilege := range privileges {
		if v.granted&(1<<i) != 0 {
			table.Privileges = append(table.Privileges, privilege.name)
		}
	}
	for _, field := range arrowcast.WithExtensions(columns.Shown(t.Schema)).Fields() {
		kind := pgtypes.Of(field)
		notNull := !field.Nullable || slices.Contains(table.Key, field.Name)
		column := catalogColumn{Name: field.Name, Type: kind.OID, Modifier: kind.Modifier, NotNull: notNull}
		column.Default, column.DefaultIsLiteral = sqlrows.DefaultSQL(field)
		table.Columns = append(table.Columns, column)
	}
	return table
}
