package capture

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/tidemark-io/tidemark/internal/base/cmdline"
	"github.com/tidemark-io/tidemark/internal/format/postgres/pgvalue"
	"github.com/tidemark-io/tidemark/internal/job/capture/pgsource"
)

const (
	defaultSchema   = "public"
	maxPatterns     = 1000
	maxPatternBytes = 256
	// maxNameBytes leaves space within a table's name for a suffix.
	maxNameBytes = 96
)

// pattern matches whole names.
type pattern struct {
	*regexp.Regexp
	text    string
	isExact bool // it has no wildcard
}

type patterns []pattern

// trimmed returns a list without the white space around its items, and without empty ones.
func trimmed(texts []string) (items []string) {
	for _, text := range texts {
		if item := strings.TrimSpace(text); item != "" {
			items = append(items, item)
		}
	}
	return items
}

// compilePatterns takes those of names with a number of parts: 2 for tables and 3 for columns. The first part may be missing.
func compilePatterns(texts []string, parts int) (patterns, error) {
	return compileIn(defaultSchema, texts, parts)
}

// compileIn takes the pattern of the schemas for those that name none.
func compileIn(schema string, texts []string, parts int) (compiled patterns, err error) {
	if len(texts) > maxPatterns {
		return nil, invalid("%d patterns, the limit is %d", len(texts), maxPatterns)
	}
	for _, given := range texts {
		p := pattern{text: strings.TrimSpace(given)}
		text := p.text
		dots := strings.Count(text, ".")
		switch {
		case text == "" || len(text) > maxPatternBytes:
			return nil, invalid("a pattern has 1 to %d bytes", maxPatternBytes)
		case dots < parts-2:
			return nil, invalid("%q names no table: write TABLE.COLUMN or SCHEMA.TABLE.COLUMN, where * stands for any text", text)
		case dots == parts-2:
			text = schema + "." + text
		}
		p.isExact = !strings.Contains(p.text, "*")
		p.Regexp, err = regexp.Compile(`(?s)^` + strings.ReplaceAll(regexp.QuoteMeta(text), `\*`, `.*`) + `\s*$`) // a name may end in what was trimmed
		if err != nil {
			return nil, invalid("the pattern %q is not UTF-8", text)
		}
		compiled = append(compiled, p)
	}
	return compiled, nil
}

// index returns the position of the last pattern that matches, or -1.
func (p patterns) index(name string) int {
	for i, one := range slices.Backward(p) {
		if one.MatchString(name) {
			return i
		}
	}
	return -1
}

func (p patterns) match(name string) bool { return p.index(name) >= 0 }

// names reports whether a pattern without a wildcard matches.
func (p patterns) names(name string) bool {
	return slices.ContainsFunc(p, func(one pattern) bool { return one.isExact && one.MatchString(name) })
}

// tableParts returns the patterns of the tables that some patterns of columns are for.
func (p patterns) tableParts(schema string) (patterns, error) {
	var texts []string
	for _, one := range p {
		texts = append(texts, cmp.Or(strings.TrimSpace(one.text[:strings.LastIndexByte(one.text, '.')]), "*"))
	}
	return compileIn(schema, texts, 2)
}

// selection is the patterns of a capture.
type selection struct {
	tables, excludeTables, exclude, columns, text patterns
	// excludeFrom and columnsFrom have the tables of exclude and columns.
	excludeFrom, columnsFrom patterns
	// types has one for each pattern of typed.
	typed patterns
	types []pgvalue.Type
}

func newSelection(d *definition) (s selection, err error) {
	spec := d.CaptureSpec
	excludedSchema := defaultSchema
	if d.ExcludesEverywhere {
		excludedSchema = "*"
	}
	if len(spec.Tables) == 0 {
		return s, invalid("a capture needs patterns of tables, such as public.*")
	}
	var errs [8]error
	s.tables, errs[0] = compilePatterns(trimmed(spec.Tables), 2)
	s.excludeTables, errs[1] = compileIn(excludedSchema, trimmed(spec.ExcludeTables), 2)
	s.exclude, errs[2] = compileIn(excludedSchema, trimmed(spec.Exclude), 3)
	s.columns, errs[3] = compilePatterns(trimmed(spec.Columns), 3)
	s.text, errs[4] = compilePatterns(trimmed(spec.Text), 3)
	s.excludeFrom, errs[5] = s.exclude.tableParts(excludedSchema)
	s.columnsFrom, errs[6] = s.columns.tableParts(defaultSchema)
	s.typed, s.types, errs[7] = parseTypes(spec.Types)
	return s, cmp.Or(errs[:]...)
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

// alterCommand returns the command that adds a name to the patterns of a flag. Control characters, which could not be pasted, become *.
func alterCommand(capture, flag, name string) string {
	printable := func(c rune) rune {
		if unicode.IsControl(c) {
			return '*'
		}
		return c
	}
	list := cmdline.JoinList(strings.Map(printable, name))
	return cmdline.Join("tidemark", "capture", "alter", capture, "--add", "--"+flag, list)
}
