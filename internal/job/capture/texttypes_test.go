package capture

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/postgres/pgvalue"
	"github.com/tidemark-io/tidemark/internal/format/table/texttype"
	"github.com/tidemark-io/tidemark/internal/job/capture/pgsource"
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
