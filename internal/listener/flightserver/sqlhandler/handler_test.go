package sqlhandler

import (
	"testing"

	"github.com/apache/arrow-go/v18/arrow/flight/flightsql"
	"github.com/stretchr/testify/require"
)

func TestNoJSONDocumentIsTakenForACommand(t *testing.T) {
	ticket, err := flightsql.CreateStatementQueryTicket([]byte("{}"))
	require.NoError(t, err)
	require.True(t, IsCommand(ticket))
	for _, document := range []string{"", "\n", "\n" + `{"op": "read", "path": ["type.googleapis.com/arrow.flight.protocol.sql."]}`} {
		require.False(t, IsCommand([]byte(document)), document)
	}
}

func TestPatternsHaveWildcardsAndAnEscape(t *testing.T) {
	for pattern, want := range map[string][]string{
		"%": {"a_b", "a.b", "ab"}, "a_b": {"a_b", "a.b"}, `a\_b`: {"a_b"}, "a.b": {"a.b"}, "a": nil, "": nil, "(": nil,
	} {
		matches, err := namePattern(&pattern)
		require.NoError(t, err)
		var got []string
		for _, name := range []string{"a_b", "a.b", "ab"} {
			if matches(name) {
				got = append(got, name)
			}
		}
		require.Equal(t, want, got, pattern)
	}
}
