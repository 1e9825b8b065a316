package capture

import (
	"fmt"
	"hash/crc32"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/tidemark-io/tidemark/internal/capture/pgsource"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	defaultSchema   = "public"
	maxPatterns     = 1000
	maxPatternBytes = 256
	// maxNameBytes leaves space within a table's name for a suffix.
	maxNameBytes = 96
)

// patterns matches whole names.
type patterns []*regexp.Regexp

// compilePatterns takes those of names with a number of parts: 2 for tables and 3 for columns. The first part may be missing.
func compilePatterns(texts []string, parts int) (compiled patterns, err error) {
	if len(texts) > maxPatterns {
		return nil, invalid("%d patterns, the limit is %d", len(texts), maxPatterns)
	}
	for _, text := range texts {
		dots := strings.Count(text, ".")
		switch {
		case text == "" || len(text) > maxPatternBytes:
			return nil, invalid("a pattern has 1 to %d bytes", maxPatternBytes)
		case dots < parts-2:
			return nil, invalid("%q names no table: write TABLE.COLUMN or SCHEMA.TABLE.COLUMN, where * stands for any text", text)
		case dots == parts-2:
			text = defaultSchema + "." + text
		}
		pattern, err := regexp.Compile(`(?s)^` + strings.ReplaceAll(regexp.QuoteMeta(text), `\*`, `.*`) + `$`)
		if err != nil {
			return nil, invalid("the pattern %q is not UTF-8", text)
		}
		compiled = append(compiled, pattern)
	}
	return compiled, nil
}

func (p patterns) match(name string) bool {
	return slices.ContainsFunc(p, func(pattern *regexp.Regexp) bool { return pattern.MatchString(name) })
}

// selection is the patterns of a capture.
type selection struct {
	tables, excludeTables, exclude, text patterns
}

func newSelection(spec protocol.CaptureSpec) (s selection, err error) {
	if len(spec.Tables) == 0 {
		return s, invalid("a capture needs patterns of tables, such as public.*")
	}
	if s.tables, err = compilePatterns(spec.Tables, 2); err != nil {
		return s, err
	}
	if s.excludeTables, err = compilePatterns(spec.ExcludeTables, 2); err != nil {
		return s, err
	}
	if s.exclude, err = compilePatterns(spec.Exclude, 3); err != nil {
		return s, err
	}
	s.text, err = compilePatterns(spec.Text, 3)
	return s, err
}

func (s selection) selects(r pgsource.Relation) bool {
	return s.tables.match(r.String()) && !s.excludeTables.match(r.String())
}

// tableName returns the name for a source's table: its own, after its schema unless that is public.
func tableName(database string, r pgsource.Relation) string {
	whole := r.Name
	if r.Schema != defaultSchema {
		whole = r.Schema + "_" + r.Name
	}
	var name strings.Builder
	for _, c := range whole {
		switch {
		case c > unicode.MaxASCII:
			fmt.Fprintf(&name, "_u%04x", c)
		case unicode.IsLetter(c) || unicode.IsDigit(c) || c == '-':
			name.WriteRune(c)
		default:
			name.WriteByte('_')
		}
	}
	if name.Len() > maxNameBytes {
		return fmt.Sprintf("%s.%s_%08x", database, name.String()[:maxNameBytes-9], crc32.ChecksumIEEE([]byte(whole)))
	}
	return database + "." + name.String()
}

// nameTables gives each table its name. Of several that would share one, all but the oldest get their OID as a suffix.
func nameTables(database string, tables []*pgsource.Table) map[string]*pgsource.Table {
	named := map[string]*pgsource.Table{}
	for _, t := range tables {
		name := tableName(database, t.Relation)
		if named[name] != nil {
			name = fmt.Sprintf("%s_%d", name, t.OID)
		}
		named[name] = t
	}
	return named
}

// alterCommand returns the command that adds a name to the patterns of a flag. Characters that mean something to a shell become *.
func alterCommand(capture, flag string, patterns []string, name string) string {
	harmless := func(c rune) rune {
		if unicode.IsLetter(c) || unicode.IsDigit(c) || strings.ContainsRune("._-* $", c) {
			return c
		}
		return '*'
	}
	var all []string
	for _, pattern := range append(slices.Clone(patterns), name) {
		all = append(all, strings.Map(harmless, pattern))
	}
	return fmt.Sprintf("tidemark capture alter %s --%s '%s'", capture, flag, strings.Join(all, ","))
}
