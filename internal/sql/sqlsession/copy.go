package sqlsession

import (
	"context"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/tidemark-io/tidemark/internal/format/postgres/pgtypes"
	"github.com/tidemark-io/tidemark/internal/format/sqllex"
	"github.com/tidemark-io/tidemark/internal/sql/sqlrows"
	"github.com/tidemark-io/tidemark/internal/sql/sqlserver"
	"github.com/tidemark-io/tidemark/internal/sql/sqlwrite"
)

// CopyFormat says how COPY writes its rows.
type CopyFormat struct {
	// Format applies unless IsBinary is set.
	sqlrows.Format
	IsBinary, HasHeader, QuotesAll bool
}

// copyOptions has all options of a COPY.
type copyOptions struct {
	CopyFormat
	name          string // text, csv or binary
	matchesHeader bool
	// forceNull and forceNotNull are lists of columns in parentheses, or empty.
	forceNull, forceNotNull tokens
}

var errCopyFile = Errorf("0A000", `COPY takes only FROM STDIN and TO STDOUT; for a file, use psql's \copy`)

// copyOut runs COPY TO, after its first word.
func (c *Session) copyOut(t tokens, p *portal) (tag string, _ error) {
	query, options, err := parseCopy(t)
	if err != nil {
		return "", err
	}
	f, err := parseCopyOptions(options)
	if err != nil {
		return "", err
	}
	if f.forcesNulls() {
		return "", Errorf("0A000", "FORCE_NULL and FORCE_NOT_NULL apply only to COPY FROM")
	}
	st, err := innerQuery(query, p.statement)
	if err != nil {
		return "", err
	}
	r, err := c.startQuery(st, p.values)
	if err != nil {
		return "", err
	}
	defer r.close()
	sink, end := c.client.BeginCopyOut(f.CopyFormat, r.schema)
	formats := slices.Repeat([]pgtypes.Format{{Binary: f.IsBinary, Zone: c.settings.zone}}, r.schema.NumFields())
	sent, err := c.sendRows(r, math.MaxInt64, formats, sink)
	if err != nil {
		return "", err
	}
	end()
	return "COPY " + strconv.FormatInt(sent, 10), nil
}

// parenthesized removes the tokens within the parentheses that begin t, and those.
func parenthesized(t *tokens) (inner tokens, _ error) {
	depth := 0
	for i, each := range *t {
		if each.Is("(") {
			depth++
		} else if each.Is(")") {
			depth--
		}
		if depth == 0 {
			inner = (*t)[1:i]
			*t = (*t)[i+1:]
			return inner, nil
		}
	}
	return nil, tokens{}.Unexpected()
}

func parseCopy(t tokens) (query, options tokens, err error) {
	if t.Begins("(") {
		query, err = parenthesized(&t)
	} else {
		table := tokens{t.Next()}
		for t.Begins(".") {
			table = append(table, t.Next(), t.Next())
		}
		columns := tokens{{Text: "*", Gap: " "}}
		if t.Begins("(") {
			columns, err = parenthesized(&t)
		}
		query = slices.Concat(keyword("SELECT"), spaced(columns), keyword("FROM"), spaced(table))
	}
	if err == nil && !t.Take("to", "stdout") {
		err = errCopyFile
	}
	return query, t, err
}

// spaced returns tokens that can follow a word.
func spaced(t tokens) tokens {
	t = slices.Clone(t)
	if len(t) > 0 {
		t[0].Gap = " "
	}
	return t
}

// parseCopyOptions reads the options in parentheses, and the older ones without.
func parseCopyOptions(t tokens) (*copyOptions, error) {
	f := &copyOptions{name: "text"}
	texts := map[string]string{}
	for len(t) > 0 {
		switch {
		case t.Take("with"), t.Take("("), t.Take(")"), t.Take(","):
		case t.Begins("csv"), t.Begins("binary"), t.Take("format"):
			f.name = t.Next().Value()
		case t.Take("header"):
			f.HasHeader = true
			f.matchesHeader = t.Take("match")
			if value := t.At(0).Value(); boolean.MatchString(value) {
				f.HasHeader = isOn.MatchString(t.Next().Value())
			}
		case t.Take("force_quote", "*"), t.Take("force", "quote", "*"):
			f.QuotesAll = true
		case t.Begins("force_null", "("):
			f.forceNull = columnsOfOption(&t)
		case t.Begins("force_not_null", "("):
			f.forceNotNull = columnsOfOption(&t)
		case t.Begins("delimiter"), t.Begins("null"), t.Begins("quote"), t.Begins("escape"), t.Begins("encoding"):
			name := t.Next().Value()
			t.Take("as")
			if t.At(0).Kind != sqllex.String {
				return nil, t.Unexpected()
			}
			texts[name] = t.Next().Value()
		default:
			return nil, Errorf("0A000", "the option %.50q of COPY is not supported", t[0].Text)
		}
	}
	return f, f.complete(texts)
}

// columnsOfOption removes an option, and returns its list of columns.
func columnsOfOption(t *tokens) tokens {
	length := slices.IndexFunc(*t, func(each token) bool { return each.Is(")") }) + 1
	if length == 0 {
		length = len(*t)
	}
	columns := (*t)[1:length]
	*t = (*t)[length:]
	return columns
}

func (f *copyOptions) forcesNulls() bool { return len(f.forceNull)+len(f.forceNotNull) > 0 }

// complete checks the options, and takes those that are texts.
func (f *copyOptions) complete(texts map[string]string) error {
	if encoding, ok := texts["encoding"]; ok && !knownSettings["client_encoding"].accepted.MatchString(strings.ToLower(encoding)) {
		return Errorf("0A000", "the only encoding of COPY is UTF8")
	}
	option := func(name, otherwise string) string {
		if text, ok := texts[name]; ok {
			return text
		}
		return otherwise
	}
	delimiter, quote := option("delimiter", "\t"), option("quote", `"`)
	escape := option("escape", quote)
	f.Null = option("null", `\N`)
	reserved := "\r\n\\.abcdefghijklmnopqrstuvwxyz0123456789"
	switch f.name {
	case "csv":
		delimiter = option("delimiter", ",")
		f.Null = option("null", "")
		reserved = "\r\n" + quote
	case "text", "binary":
		isForCSV := f.QuotesAll || option("quote", "")+option("escape", "") != "" || f.forcesNulls()
		if isForCSV || (f.name == "binary" && (f.HasHeader || len(texts) > 0)) {
			return Errorf("0A000", "an option of COPY does not apply to the format %s", f.name)
		}
	default:
		return Errorf("22023", "the format %.50q of COPY is not text, csv or binary", f.name)
	}
	if len(delimiter) != 1 || len(quote) != 1 || len(escape) != 1 {
		return Errorf("0A000", "the delimiter, quote and escape of COPY must be one byte each")
	}
	if strings.Contains(reserved, delimiter) || strings.ContainsAny(f.Null, "\r\n"+delimiter) {
		return Errorf("22023", "COPY cannot use the delimiter %q with the null %.50q", delimiter, f.Null)
	}
	f.IsCSV = f.name == "csv"
	f.IsBinary = f.name == "binary"
	f.Delimiter = delimiter[0]
	f.Quote = quote[0]
	f.Escape = escape[0]
	return nil
}

func keyword(text string) tokens { return tokens{{Kind: sqllex.Word, Text: text, Gap: " "}} }

// parseCopyFrom reads the statement after its first word.
func parseCopyFrom(t tokens) (request sqlwrite.Copy, _ error) {
	from := slices.IndexFunc(t, func(each token) bool { return each.Is("from") })
	options := t[from+1:]
	if !options.Take("stdin") {
		return request, errCopyFile
	}
	f, err := parseCopyOptions(options)
	switch {
	case err != nil:
		return request, err
	case f.QuotesAll:
		return request, Errorf("0A000", "FORCE_QUOTE applies only to COPY TO")
	}
	return sqlwrite.Copy{
		Into: t[:from], Format: f.Format, IsBinary: f.IsBinary, HasHeader: f.HasHeader, MatchesHeader: f.matchesHeader,
		ForceNull: f.forceNull, ForceNotNull: f.forceNotNull,
	}, nil
}

// copyIn runs COPY FROM, after its first word.
func (c *Session) copyIn(ctx context.Context, t tokens, session sqlwrite.Session) (*sqlserver.Written, error) {
	request, err := parseCopyFrom(t)
	if err != nil {
		return nil, err
	}
	request.Begin = func(columns int) io.Reader { return c.client.BeginCopyIn(ctx, columns, request.IsBinary) }
	rows, err := c.o.SQL.Writes().Copy(ctx, request, session)
	return &sqlserver.Written{Command: "COPY", Rows: rows}, err
}
