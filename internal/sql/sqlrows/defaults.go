package sqlrows

import (
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/format/postgres/pgtypes"
)

// DefaultText returns the text in which PostgreSQL writes the default of a column, or nil for null. now is the time of the statement,
// in the zone of its session.
func DefaultText(column arrow.Field, now time.Time) ([]byte, error) {
	if arrowcast.DefaultOf(column).IsUnsupported {
		return nil, errorf("0A000", "the default of column %q is not applied; give its value", column.Name)
	}
	value := arrowcast.Write{Now: now}.ValueOf(column)
	if value == nil {
		return nil, nil
	}
	encoder := pgtypes.NewEncoder(column, arrowcast.Repeat(column.Type, value, 1), pgtypes.Format{Zone: now.Location()})
	return encoder.Append([]byte{}, 0)
}

// DefaultSQL returns the expression of a column's default, or "" if it has none that is applied. isLiteral means that it is in quotes,
// to which PostgreSQL's catalog adds a cast.
func DefaultSQL(column arrow.Field) (sql string, isLiteral bool) {
	switch isNow := arrowcast.DefaultOf(column).IsNow; {
	case isNow && column.Type.ID() == arrow.DATE32:
		return "CURRENT_DATE", false
	case isNow:
		return "now()", false
	}
	text, err := DefaultText(column, time.Time{})
	switch {
	case err != nil || text == nil:
		return "", false
	case column.Type.ID() == arrow.BOOL:
		return arrowcast.DefaultOf(column).JSON, false
	case arrowtext.IsNumber(column.Type) && text[0] >= '0' && text[0] <= '9':
		return string(text), false
	}
	return "'" + strings.ReplaceAll(string(text), "'", "''") + "'", true
}
