package sqlsession

import (
	"context"
	"encoding/json"
	"slices"
	"strings"

	"github.com/tidemark-io/tidemark/internal/format/postgres/pgtypes"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/sqlpool"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

// sessionState is what a worker is told with each statement.
type sessionState struct {
	User     string            `json:"user"`
	ID       uint32            `json:"id"`
	Settings map[string]string `json:"settings"`
	// Parameters are all of the type describedParameter, or all of the type boundParameter.
	Parameters []any `json:"parameters"`
	// Schemas has the schemas of the search path that exist.
	Schemas []string `json:"schemas"`
	// Written is a CREATE statement with its comments and indentation, which a view keeps.
	Written string `json:"written,omitempty"`
	// Catalog is set if the statement may read it.
	Catalog *catalog `json:"catalog,omitempty"`
	// Snapshot has the tables that are read at the moment of the transaction, by their full names.
	Snapshot map[string]tableservice.TableAt `json:"snapshot,omitempty"`
}

// catalog has the parts of pg_catalog and information_schema that are not of tables. For tables, a worker calls [CatalogTables].
type catalog struct {
	Types []pgtypes.Base `json:"types"`
	// Activity is set if the statement names pg_stat_activity.
	Activity []activityRow `json:"activity,omitempty"`
}

var catalogWords = []string{
	"information_schema", "format_type", "obj_description", "col_description", "shobj_description",
	"regclass", "regtype", "regnamespace", "regproc", "to_regclass", "to_regtype", "to_regnamespace",
}

// readsCatalog reports whether a statement may name a table, type or function of the catalog.
func readsCatalog(t tokens) bool {
	for i, each := range t {
		if !each.IsName() {
			continue
		}
		name := each.Value()
		isCall := t.At(i + 1).Is("(")
		isColumn := !isCall && !t.At(i+1).Is(".") && (t.At(i-1).Is("select") || t.At(i+1).Is("from"))
		if (strings.HasPrefix(name, "pg_") && !isColumn) || (isCall && strings.HasSuffix(name, "_privilege")) || slices.Contains(catalogWords, name) {
			return true
		}
	}
	return false
}

// readsNoTable reports whether a query has only functions, subqueries and the catalog after FROM and JOIN. That decides no more than
// which worker it may have, so a table after a comma goes unnoticed.
func readsNoTable(t tokens) bool {
	if !t.Begins("select") && !t.Begins("with") && !t.Begins("values") {
		return false
	}
	isDefined := map[string]bool{} // by WITH
	var calls []string             // the word before each open parenthesis
	for i, each := range t {
		switch {
		case each.Is("("):
			calls = append(calls, t.At(i-1).Value())
		case each.Is(")") && len(calls) > 0:
			calls = calls[:len(calls)-1]
		case t[i+1:].Begins("as", "("):
			isDefined[each.Value()] = true
		case each.Is("from") && len(calls) > 0 && slices.Contains([]string{"extract", "substring", "trim", "overlay"}, calls[len(calls)-1]):
		case each.Is("join"), each.Is("from") && !t.At(i-1).Is("distinct"):
			source := t[i+1:]
			for source.Begins("(") || source.Begins("lateral") {
				source.Next()
			}
			name := source.Next().Value()
			isCatalog := strings.HasPrefix(name, "pg_") || name == "information_schema"
			if !isCatalog && !isDefined[name] && name != "select" && name != "with" && !source.Begins("(") {
				return false
			}
		}
	}
	return true
}

// request returns a statement for a worker.
func (c *Session) request(ctx context.Context, t tokens, parameters []any, at map[string]tableservice.TableAt) (request sqlpool.Statement, err error) {
	request.Query = t.String()
	state := sessionState{User: c.user, ID: c.id, Settings: c.settings.values, Parameters: parameters, Snapshot: at}
	state.Schemas = c.existingSchemas(ctx)
	if createsView(t) {
		if err := c.temporaryNames().checkView(t); err != nil {
			return request, err
		}
		state.Schemas = slices.DeleteFunc(slices.Clone(state.Schemas), auth.IsTemporary)
	}
	if t.Begins("create") {
		state.Written = t.Written()
	}
	if readsCatalog(t) {
		state.Catalog = &catalog{Types: slices.Concat(pgtypes.Bases, pgtypes.CatalogBases)}
		if slices.ContainsFunc(t, func(t token) bool { return t.IsName() && t.Value() == "pg_stat_activity" }) {
			state.Catalog.Activity = c.visibleActivity()
		}
	}
	request.ReadsNoTable = readsNoTable(t)
	request.Postgres, err = json.Marshal(state)
	return request, err
}
