package sqlwrite

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/base/warning"
	"github.com/tidemark-io/tidemark/internal/sql/sqlrows"
	"github.com/tidemark-io/tidemark/internal/sql/sqltoken"
)

// Copy is a COPY FROM of a client of PostgreSQL.
type Copy struct {
	// Into is the part of the statement that names the table and its columns.
	Into sqltoken.Tokens
	// Format applies unless IsBinary is set.
	Format   sqlrows.Format
	IsBinary bool
	// HasHeader skips the first row. With MatchesHeader, that must have the names of the columns.
	HasHeader, MatchesHeader bool
	// In the columns of ForceNull, the format's text for a null means a null also in quotes. In those of ForceNotNull, it never means
	// a null. Each is empty, or the statement's list in parentheses.
	ForceNull, ForceNotNull sqltoken.Tokens
	// Begin returns the data. It is called once the statement has been checked.
	Begin func(columns int) io.Reader
}

// Copy stores all rows or none, and returns their number once they are durable. Its error says what was stored.
func (s *Service) Copy(ctx context.Context, c Copy, session Session) (rows int64, err error) {
	if session.Transaction == nil {
		return s.firstAttempt().copy(ctx, c, session)
	}
	err = session.Transaction.runOnce(ctx, func(ctx context.Context, a *Attempt) (err error) {
		rows, err = a.copy(ctx, c, session)
		return err
	})
	return rows, err
}

func (a *Attempt) copy(ctx context.Context, c Copy, session Session) (int64, error) {
	p := newTokenParser(c.Into)
	into := p.destination()
	p.end()
	if p.err != nil {
		return 0, p.err
	}
	t, columns, err := into.find(ctx, a.service, session)
	if err != nil {
		return 0, err
	}
	forceNulls, err := c.nullRules(columns)
	if err != nil {
		return 0, err
	}
	columns = session.assigned(columns, 0)
	newBuilder := sqlrows.NewBuilder
	if c.IsBinary {
		newBuilder = sqlrows.NewBinaryBuilder
	}
	builder := newBuilder(columns, session.Zone)
	a.now = a.now.In(session.zone())
	write, err := a.openRows(ctx, t, builder.Schema())
	if err != nil {
		return 0, err
	}
	input := &reservingReader{data: c.Begin(len(columns)), ctx: ctx, memory: a.memory}
	input.flush = func() error {
		rows := builder.Take()
		builder = newBuilder(columns, session.Zone)
		if err := session.add(ctx, write, rows); err != nil {
			return err
		}
		return write.flush()
	}
	reader := c.newReader(input, len(columns))
	for isHeader := c.HasHeader; ; isHeader = false {
		input.rowBytes = 0
		texts, err := reader.Next()
		switch {
		case input.err != nil:
			return write.Finish(input.err)
		case errors.Is(err, io.EOF):
			return write.Finish(session.add(ctx, write, builder.Take()))
		case err != nil:
		case isHeader:
			err = c.checkHeader(ctx, texts, columns)
		default:
			forceNulls(texts)
			err = builder.Append(texts)
		}
		if err == nil {
			err = a.memory.cover(ctx, int64(builder.Size()))
		}
		if err == nil && builder.IsFull() {
			err = session.add(ctx, write, builder.Take())
		}
		if err != nil {
			unit, number := reader.Place()
			return write.Finish(located(err, unit, number))
		}
	}
}

type rowReader interface {
	Next() ([][]byte, error)
	Place() (unit string, number int64)
}

func (c Copy) newReader(data io.Reader, columns int) rowReader {
	if c.IsBinary {
		return sqlrows.NewBinaryReader(data, columns)
	}
	return sqlrows.NewReader(data, c.Format, columns)
}

// nullRules returns a function that applies ForceNull and ForceNotNull to a row.
func (c Copy) nullRules(columns []arrow.Field) (func(texts [][]byte), error) {
	isForcedNull, err := listedColumns(c.ForceNull, columns)
	if err != nil {
		return nil, err
	}
	isNeverNull, err := listedColumns(c.ForceNotNull, columns)
	null := []byte(c.Format.Null)
	return func(texts [][]byte) {
		for i, text := range texts {
			if text == nil && isNeverNull[i] {
				texts[i] = null
			} else if isForcedNull[i] && bytes.Equal(text, null) {
				texts[i] = nil
			}
		}
	}, err
}

// listedColumns tells of each column whether a list names it.
func listedColumns(list sqltoken.Tokens, columns []arrow.Field) ([]bool, error) {
	isListed := make([]bool, len(columns))
	if len(list) == 0 {
		return isListed, nil
	}
	p := newTokenParser(list)
	names := p.names()
	if p.err != nil {
		return nil, p.err
	}
	listed, err := selectColumns(columns, names)
	for i, column := range columns {
		isListed[i] = slices.ContainsFunc(listed, func(f arrow.Field) bool { return f.Name == column.Name })
	}
	return isListed, err
}

// checkHeader also warns of columns in another order, which PostgreSQL silently fills by their position.
func (c Copy) checkHeader(ctx context.Context, names [][]byte, columns []arrow.Field) error {
	for i, column := range columns {
		var found string
		if i < len(names) {
			found = string(names[i])
		}
		if c.MatchesHeader && found != column.Name {
			return invalidAs("22P04", "the header has %.100q in the place of column %q", found, column.Name)
		}
		if !strings.EqualFold(found, column.Name) && hasColumn(columns, found) {
			warning.Add(ctx, "the header has %q in the place of column %q, but COPY goes by position; name the columns after the table", found, column.Name)
			break
		}
	}
	return nil
}
