package convert

import (
	"maps"
	"slices"
	"strings"

	"github.com/tidemark-io/tidemark/internal/format/table/formernames"
)

// WithFormerPaths completes the exclusions that a user has just given, where they name a renamed column or field as the table does.
// It adds the paths that records have for it. One that was in force before the rename still means another field, and gets none.
func WithFormerPaths(given, before []string, former formernames.Names) []string {
	all := slices.Clone(given)
	for _, text := range given {
		path, err := parseExclusions([]string{text})
		if err != nil {
			continue
		}
		for _, other := range formerPaths(onlyRenames(former), path, path, nil) {
			isMeant := !slices.Contains(before, text) || slices.Contains(before, other)
			if isMeant && !slices.Contains(all, other) {
				all = append(all, other)
			}
		}
	}
	return all
}

// formerPaths returns those below a parent. inTable applies there if an exclusion is read with the present names, and inRecord if it
// is read with the former ones.
func formerPaths(renamed formernames.Names, inTable, inRecord exclusions, parent []step) (paths []string) {
	for _, name := range slices.Sorted(maps.Keys(renamed)) {
		change := renamed[name]
		if name == formernames.AnyKey {
			values := slices.Concat(parent, []step{anyName})
			paths = append(paths, formerPaths(change.Fields, inTable.everyField(), inRecord.everyField(), values)...)
			continue
		}
		path := slices.Concat(parent, []step{{name: name}})
		wanted, isWanted := inTable.field(change.Name)
		covered, isCovered := inRecord.field(name)
		_, isRecordsName := renamed[change.Name] // as after an exchange of two names
		switch {
		case isCovered, isRecordsName && change.Name != name:
			continue
		case isWanted:
			paths = append(paths, formatSteps(path))
			continue
		}
		for _, rest := range wanted {
			if !slices.ContainsFunc(covered, func(other []step) bool { return slices.Equal(rest, other) }) {
				paths = append(paths, formatSteps(slices.Concat(path, rest)))
			}
		}
		paths = append(paths, formerPaths(change.Fields, wanted, covered, path)...)
	}
	return paths
}

// formatSteps is the inverse of [parseSteps].
func formatSteps(steps []step) string {
	names := make([]string, len(steps))
	for i, s := range steps {
		names[i] = s.name
		if plain, rest, err := cutStep(s.name); err != nil || rest != "" || plain != s {
			names[i] = `"` + strings.ReplaceAll(s.name, `"`, `""`) + `"`
		}
	}
	return strings.Join(names, ".")
}
