package capture

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/filter"
	"github.com/tidemark-io/tidemark/internal/format/postgres/pgvalue"
	"github.com/tidemark-io/tidemark/internal/format/table/texttype"
	"github.com/tidemark-io/tidemark/internal/job/capture/pgsource"
	"github.com/tidemark-io/tidemark/internal/meta"
)

func TestAFilterWarnsOnlyWhereTextComparesOtherwiseThanItsSource(t *testing.T) {
	s := &shape{Source: &pgsource.Table{}, Stored: map[int16]pgvalue.Type{}}
	for name, kind := range map[string]string{"title": "text", "urgency": "enum", "login": "citext", "country": "char(3)", "id": "uuid", "place": "geometry", "prices": "numeric", "city": "varchar", "tag": "text"} {
		c := pgsource.Column{Number: int16(len(s.Stored) + 1), Name: name, TypeName: kind}
		c.Collation = map[string]texttype.Collation{"city": {Locale: "en_US.UTF-8"}, "tag": {Locale: "und-u-ks-level2", IsNondeterministic: true}}[name]
		if name == "prices" {
			c.Type.Delimiter = ','
		}
		s.Source.Columns = append(s.Source.Columns, c)
		s.Stored[c.Number] = c.Type
	}
	for text, warnings := range map[string]int{
		"title > 'a' and urgency in ('low', 'high') and country >= 'USA' and country like 'N%'": 0,
		"id > '00000000-0000-0000-0000-00000000000a' or login ilike 'a' or place is null":       0,
		"'high' <= URGENCY": 1, "not urgency between 'a' and 'b'": 1, "login like 'a%' or login = 'a'": 1, "country = 'NO'": 1, "title = country": 1,
		"id = '00000000-0000-0000-0000-00000000000A'": 1, "place = '' and list_contains(prices, '1')": 2,
		"city = 'a' or city like 'a%' or city = title": 0, "city > 'a'": 1, "tag = 'a'": 1,
	} {
		require.Len(t, s.textTypes().InFilter(text), warnings, text)
	}
	require.Contains(t, s.textNumbersNote(), "as text: prices")
}

func TestAFilterIsCorrectedForTheTypesOfItsSource(t *testing.T) {
	s := &shape{Source: &pgsource.Table{}, Stored: map[int16]pgvalue.Type{}}
	for name, kind := range map[string]string{"u": "enum", "login": "citext", "country": "char(3)", "id": "uuid", "waited": "interval"} {
		c := pgsource.Column{Number: int16(len(s.Stored) + 1), Name: name, TypeName: kind, Labels: []string{"low", "medium", "high"}}
		s.Source.Columns = append(s.Source.Columns, c)
		s.Stored[c.Number] = c.Type
	}
	for text, want := range map[string]string{
		"u in ('low', 'high')":                          "u in ('low', 'high')",
		"'medium' <= u and n in (1, 2)":                 `("u" = 'medium' OR "u" = 'high') AND "n" IN (1,2)`,
		"u not between 'high' and 'high'":               `NOT ("u" = 'high' AND ("u" = 'low' OR "u" = 'medium' OR "u" = 'high'))`,
		"u < 'low'":                                     `NOT "u" LIKE '%'`,
		"login != 'A_%' or login like 'a!%' escape '!'": `NOT "login" ILIKE 'A\_\%' ESCAPE '\' OR "login" ILIKE 'a!%' ESCAPE '!'`,
		"country in ('N', null)":                        `"country" = 'N  ' OR "country" = NULL`,
		"id > '{A0EEBC999C0B4EF8BB6D6BB9BD380A11}'":     `"id" > 'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11'`,
	} {
		got, err := s.textTypes().Corrected(text)
		require.NoError(t, err, text)
		require.Equal(t, want, got)
		require.Empty(t, s.textTypes().InFilter(got), text)
	}
	for _, text := range []string{"u > 'urgent'", "id = 'x'", "waited > '3 hours'", "login > 'a'"} {
		_, err := s.textTypes().Corrected(text)
		require.ErrorIs(t, err, filter.ErrInvalid, text)
	}
}

func TestLabelsAreSavedOnlyIfTheyAreFewAndAllNodesKnowOfThem(t *testing.T) {
	for level, want := range map[meta.Level][]string{meta.LevelRelease0120 - 1: nil, meta.LevelRelease0120: {"a"}} {
		columns := []pgsource.Column{{Labels: []string{strings.Repeat("x", maxLabelBytes+1)}}, {Labels: []string{"a"}}}
		limitLabels(&pgsource.Catalog{Tables: []*pgsource.Table{{Columns: columns}}}, level)
		require.Equal(t, []pgsource.Column{{HasTooManyLabels: want != nil}, {Labels: want}}, columns)
	}
}

func TestATableWhoseLabelsAreNotSavedStillMatchesItsSource(t *testing.T) {
	read := func(text uint32) *pgsource.Table {
		return &pgsource.Table{Columns: []pgsource.Column{{Labels: []string{strings.Repeat("x", maxLabelBytes+1)}}}, Texts: []uint32{text}}
	}
	for _, level := range []meta.Level{meta.LevelRelease0120 - 1, meta.LevelRelease0120} {
		saved := read(1)
		limitLabels(&pgsource.Catalog{Tables: []*pgsource.Table{saved}}, level)
		require.True(t, sameDefinition(saved, read(1)))
		require.False(t, sameDefinition(saved, read(2)))
	}
}
