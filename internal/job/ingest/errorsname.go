package ingest

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/tidemark-io/tidemark/internal/job/ingest/replay"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// maxErrorsNumber is the last number that is tried behind the name of an errors table. It has one digit.
const maxErrorsNumber = 9

// errorsBase returns the name that the errors table has unless another table needs it.
func (d *definition) errorsBase() string { return cmp.Or(d.ErrorsBase, d.Table+"_errors") }

// errorsNames returns the names that an errors table may have, in the order of preference.
func errorsNames(base string) []string {
	names := []string{base}
	for number := 2; number <= maxErrorsNumber; number++ {
		names = append(names, fmt.Sprintf("%s_%d", base, number))
	}
	return names
}

// withoutErrorsNumber returns the first of the [errorsNames] among which a name is, and any other name as it is.
func withoutErrorsNumber(name string) string {
	if base := name[:max(len(name)-len("_2"), 0)]; strings.HasSuffix(base, "_errors") && name[len(base)] == '_' {
		return base
	}
	return name
}

// errorsTables names and opens the errors tables of ingestions.
type errorsTables struct {
	o           *Options
	definitions *definitions
}

// nameOf returns the name of a definition's errors table, or the one that it would get now. A source may have both job and
// job_errors, so the name is the first that is an errors table, or else the first that neither a table nor an ingestion has taken.
// Ask at each use: the table is renamed when an ingestion needs its name.
func (et *errorsTables) nameOf(d *definition) string {
	filled := et.definitions.index().byTable
	for _, name := range errorsNames(d.errorsBase()) {
		if t, err := et.o.Catalog.Table(name); err == nil && checkErrorsTable(t) == nil && len(filled[name]) == 0 {
			return name
		}
	}
	return cmp.Or(et.freeErrorsName(d.errorsBase()), d.errorsBase())
}

// tablesOf returns the tables whose rejected records are in the table with a full name, or nothing if that is no errors table. Once
// their ingestions are deleted, the name tells.
func (et *errorsTables) tablesOf(name string) (tables []string) {
	base := withoutErrorsNumber(name)
	stem, isNamedSo := strings.CutSuffix(base, "_errors")
	if !isNamedSo || !strings.Contains(stem, ".") {
		return nil
	}
	if t, err := et.o.Catalog.Table(name); err != nil || !replay.IsErrorsTable(t) {
		return nil
	}
	for _, d := range et.definitions.index().byErrors[base] {
		if d.Refills == "" {
			tables = append(tables, d.Table)
		}
	}
	if len(tables) == 0 {
		return []string{stem}
	}
	return tables
}

func (et *errorsTables) of(d *definition) replay.ErrorsTable {
	name := func() string { return et.nameOf(d) }
	return replay.ErrorsTable{Meta: et.o.Meta, Catalog: et.o.Catalog, Tables: et.o.Tables, Name: name, Topic: d.Topic, Ingestion: cmp.Or(d.Refills, d.Name)}
}

// freeErrorsName returns "" if all names are taken.
func (et *errorsTables) freeErrorsName(base string) string {
	filled := et.definitions.index().byTable
	for _, name := range errorsNames(base) {
		if _, err := et.o.Catalog.Table(name); err != nil && len(filled[name]) == 0 {
			return name
		}
	}
	return ""
}

// freeTableName renames the errors table that has the name of a new member's table, if other members of its pattern write to it. For
// any other definition that is left to a person, since readers know the errors table by its name.
func (et *errorsTables) freeTableName(ctx context.Context, d *definition) error {
	t := et.definitions.tableOf(d)
	free, err := et.planFreeName(ctx, d)
	if err != nil || free == "" || t == nil {
		return err
	}
	et.o.Audit(ctx, "rename errors table to "+free, d.Name, d.auditDetail())
	return et.o.Catalog.Rename(ctx, map[*tablecatalog.Table]string{t: free})
}

// planFreeName returns the name that [errorsTables.freeTableName] gives the errors table, or "".
func (et *errorsTables) planFreeName(ctx context.Context, d *definition) (string, error) {
	x := et.definitions.index()
	base := withoutErrorsNumber(d.Table)
	owners := x.byErrors[base]
	t := et.definitions.tableOf(d)
	if t == nil || len(owners) == 0 || len(x.byTable[d.Table]) > 0 || checkErrorsTable(t) != nil {
		return "", nil
	}
	free := et.freeErrorsName(base)
	if free == "" {
		return "", invalid("table %q is the errors table of another ingestion", d.Table)
	}
	isForeign := func(owner *definition) bool {
		return d.Parent == nil || owner.Parent == nil || owner.Parent.Source != d.Parent.Source
	}
	if slices.ContainsFunc(owners, isForeign) {
		return "", invalid("table %q is the errors table of another ingestion, which follows it after 'tidemark table rename %[1]s %s'", d.Table, free)
	}
	return free, cmp.Or(auth.AuthorizeCreate(ctx, d.Table), auth.AuthorizeCreate(ctx, free), auth.Authorize(ctx, auth.Write, auth.Topic(free)))
}
