package tableservice

import (
	"context"
	"slices"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/format/table/texttype"
)

// FedColumns is what a job knows of its table's columns beyond their stored types.
type FedColumns struct {
	flightrpc.SQLColumns
	// Origins has, for a text column, the columns of the job's sources whose values it has unchanged, or else whose collation it has.
	Origins map[string][]Origin
}

// Origin is a column of a table with a full name.
type Origin struct {
	Table  string `json:"table"`
	Column string `json:"column"`
}

// SQLColumns takes a table that the caller has described. The result is shared.
func (s *Feeds) SQLColumns(name string) flightrpc.SQLColumns {
	t, err := s.catalog.Table(name)
	if err != nil { // a topic has none
		return flightrpc.SQLColumns{}
	}
	chain := s.chain(t)
	own := fedColumns(chain, t.Name)
	if len(own.Origins) == 0 {
		own.TextTypes = s.ownTextTypes(chain, t.Name)
		return own.SQLColumns
	}
	own.TextTypes = texttype.Columns{}
	for column := range own.Origins {
		if found, exists := s.textTypeOf(chain, Origin{Table: t.Name, Column: column}); exists {
			own.TextTypes[column] = found
		}
	}
	return own.SQLColumns
}

// CorrectFilter is [texttype.Columns.Corrected] for a table. It needs the right to describe that.
func (s *Feeds) CorrectFilter(ctx context.Context, body flightrpc.TableFilter) (flightrpc.TableFilter, error) {
	if err := s.access.authorize(ctx, flightrpc.ActionDescribeTable, body.Name); err != nil {
		return body, err
	}
	release, err := s.filters.Reserve(ctx, body.Filter)
	if err != nil {
		return body, err
	}
	defer release()
	types := s.SQLColumns(body.Name).TextTypes
	correct := types.Corrected
	if body.Follow {
		correct = types.CorrectedForFollowing
	}
	body.Filter, err = correct(body.Filter)
	if err != nil {
		return body, Errorf(Invalid, "%v", err)
	}
	return body, nil
}

// fedColumns relies on a view or a capture being the only job that fills its table.
func fedColumns(chain []link, table string) FedColumns {
	at := slices.IndexFunc(chain, func(l link) bool { return l.name == table })
	if at < 0 || len(chain[at].feeds) == 0 {
		return FedColumns{}
	}
	return chain[at].feeds[0].Columns
}

// ownTextTypes returns those of a capture's source, or else those that SQL has declared.
func (s *Feeds) ownTextTypes(chain []link, table string) texttype.Columns {
	if captured := fedColumns(chain, table).TextTypes; len(captured) > 0 {
		return captured
	}
	t, err := s.catalog.Table(table)
	if err != nil {
		return nil
	}
	return texttype.DeclaredIn(t.Newest().Schema)
}

// textTypeOf returns that of the nearest origin that has one.
func (s *Feeds) textTypeOf(chain []link, column Origin) (texttype.Type, bool) {
	reached := []Origin{column}
	for i := 0; i < len(reached); i++ {
		columns := fedColumns(chain, reached[i].Table)
		if found, exists := s.ownTextTypes(chain, reached[i].Table)[reached[i].Column]; exists {
			return found, true
		}
		for _, origin := range columns.Origins[reached[i].Column] {
			if !slices.Contains(reached, origin) {
				reached = append(reached, origin)
			}
		}
	}
	return texttype.Type{}, false
}
