package tablefile

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"golang.org/x/text/unicode/norm"

	"github.com/tidemark-io/tidemark/internal/base/nearest"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func names(fields []arrow.Field) []string {
	all := make([]string, len(fields))
	for i, f := range fields {
		all[i] = f.Name
	}
	return all
}

// fold makes "Dep Delay" and "dep_delay" equal.
func fold(name string) string {
	return strings.Join(strings.Fields(strings.ToLower(norm.NFC.String(name))), "_")
}

// match returns for each name its index in known, or -1. Exact matches go first, and no index is used twice.
func match(given, known []string) []int {
	positions, used := slices.Repeat([]int{-1}, len(given)), make([]bool, len(known))
	for _, key := range []func(string) string{strings.Clone, fold} {
		index := make(map[string]int, len(known))
		for i, name := range slices.Backward(known) {
			if !used[i] {
				index[key(name)] = i
			}
		}
		for i, name := range given {
			if at, ok := index[key(name)]; ok && positions[i] < 0 && !used[at] {
				positions[i], used[at] = at, true
			}
		}
	}
	return positions
}

// locate is match for one name.
func locate(name string, known []string) int {
	if at := slices.Index(known, name); at >= 0 {
		return at
	}
	return match([]string{name}, known)[0]
}

// bind returns for each of a file's columns its index in target, or -1 if it is ignored.
func bind(r formatReader, target *arrow.Schema, opts Options) ([]int, error) {
	columns, known := names(r.fields()), names(target.Fields())
	positions := match(columns, known)
	if len(columns) > 0 && slices.Max(positions) < 0 {
		return nil, errors.New("no column name matches the table's: found " + arrowtext.Quote(strings.Join(columns, ", ")) +
			", expected " + arrowtext.Quote(strings.Join(known, ", ")) + "; a CSV file without a header needs --no-header")
	}
	for i, at := range positions {
		if at < 0 && !opts.IgnoreExtra && (columns[i] == "" || columns[i] != r.rowNumbers()) {
			return nil, extraColumn(columns[i], known)
		}
	}
	return positions, nil
}

func extraColumn(name string, known []string) error {
	if name == protocol.ChangeColumn {
		return fmt.Errorf("the table has no primary key, so the column %q cannot update or delete its rows; "+
			"to keep the changelog as rows, add the column with 'tidemark table alter --add'", name)
	}
	return fmt.Errorf("the table has no column %s%s; add it with 'tidemark table alter --add', or leave it out with --ignore-extra",
		arrowtext.Quote(name), suggest(name, known))
}

func suggest(name string, known []string) string {
	if near := nearest.Name(name[:min(len(name), 100)], known); near != "" {
		return fmt.Sprintf(" (did you mean %q?)", near)
	}
	return ""
}

// distinct renames each repetition of a name to NAME_2, NAME_3 and so on, and skips names that would match another column's.
func distinct(columns []string) []string {
	taken := make(map[string]bool, len(columns))
	for _, name := range columns {
		taken[fold(name)] = true
	}
	unique := slices.Clone(columns)
	lastNumber := make(map[string]int, len(columns))
	for i, name := range columns {
		if lastNumber[name] == 0 {
			lastNumber[name] = 1
			continue
		}
		for taken[fold(unique[i])] {
			lastNumber[name]++
			unique[i] = fmt.Sprintf("%s_%d", name, lastNumber[name])
		}
		taken[fold(unique[i])] = true
	}
	return unique
}

// noteRenamed tells of the first few columns that distinct has renamed.
func noteRenamed(given, unique []string, note func(string)) {
	const most = 5
	count := 0
	for i, name := range given {
		if name == unique[i] {
			continue
		}
		count++
		if count <= most {
			note(fmt.Sprintf("column %d repeats the name %s, and is read as %s", i+1, arrowtext.Quote(name), arrowtext.Quote(unique[i])))
		}
	}
	if count > most {
		note(fmt.Sprintf("further repeated names are numbered likewise: %d", count-most))
	}
}
