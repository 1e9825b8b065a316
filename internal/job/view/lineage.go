package view

import (
	"context"
	"maps"
	"slices"

	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// PlainSources returns the plain views that each materialized view reads, also through other plain views. It has only names that
// the caller may describe.
func (dp *Dependents) PlainSources(ctx context.Context) (map[string][]string, error) {
	isHidden := func(name string) bool { return !dp.o.Tables.Access.May(ctx, auth.Describe, name) }
	readers, err := dp.definitions.viewsWith(func(d *definition) bool { return len(d.Planned.PlainViews) > 0 })
	sources := map[string][]string{}
	for _, reader := range readers {
		if !isHidden(reader.name) {
			sources[reader.name] = slices.DeleteFunc(slices.Sorted(maps.Keys(reader.def.Planned.PlainViews)), isHidden)
		}
	}
	return sources, err
}
