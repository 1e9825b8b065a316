package sqlsession

import (
	"encoding/binary"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/tidemark-io/tidemark/internal/format/postgres/pgtypes"
	"github.com/tidemark-io/tidemark/internal/sql/sqlrows"
)

// copyFormat has the options of a COPY.
type copyFormat struct {
	name                     string // text, csv or binary
	hasHeader, quotesAll     bool
	matchesHeader            bool
	delimiter, quote, escape byte
	null                     string
	// forceNull and forceNotNull are lists of columns in parentheses, or empty.
	forceNull, forceNotNull string

	value []byte // a buffer
}

var errCopyFile = errorf("0A000", `COPY takes only FROM STDIN and TO STDOUT; for a file, use psql's \copy`)

// copyOut runs COPY TO, after its first word.
func (c *session) copyOut(t tokens, p *portal) (tag string, _ error) {
	query, options, err := parseCopy(t)
	if err != nil {
		return "", err
	}
	f, err := parseCopyFormat(options)
	if err != nil {
		return "", err
	}
	if f.forceNull+f.forceNotNull != "" {
		return "", errorf("0A000", "FORCE_NULL and FORCE_NOT_NULL apply only to COPY FROM")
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
	columns := r.schema.NumFields()
	response := pgproto3.CopyOutResponse{ColumnFormatCodes: make([]uint16, columns)}
	var header, trailer []byte
	write := f.appendRow
	if f.name == "binary" {
		response = pgproto3.CopyOutResponse{OverallFormat: 1, ColumnFormatCodes: slices.Repeat([]uint16{1}, columns)}
		// Drivers expect the header in the message of the first row.
		signature := sqlrows.BinarySignature + "\x00\x00\x00\x00" + "\x00\x00\x00\x00"
		trailer = []byte(signature + "\xff\xff")
		write = func(dst []byte, columns []pgtypes.Encoder, row int) ([]byte, error) {
			start := len(dst) + 1
			dst, err := appendSizedRow(append(dst, 'd'), columns, row)
			if err == nil && signature != "" {
				dst = slices.Insert(dst, start+4, []byte(signature)...)
				binary.BigEndian.PutUint32(dst[start:], uint32(len(dst)-start))
				trailer = trailer[len(signature):]
				signature = ""
			}
			return dst, err
		}
	} else if f.hasHeader {
		header = f.header(r.schema)
	}
	c.wire.send(&response)
	if header != nil {
		c.wire.send(&pgproto3.CopyData{Data: header})
	}
	formats := slices.Repeat([]pgtypes.Format{{Binary: f.name == "binary", Zone: c.settings.zone}}, columns)
	sent, err := c.sendRows(r, math.MaxInt64, formats, write)
	if err != nil {
		return "", err
	}
	if trailer != nil {
		c.wire.send(&pgproto3.CopyData{Data: trailer})
	}
	c.wire.send(&pgproto3.CopyDone{})
	return "COPY " + strconv.FormatInt(sent, 10), nil
}

// parenthesized removes the tokens within the parentheses that begin t, and those.
func parenthesized(t *tokens) (inner tokens, _ error) {
	depth := 0
	for i, each := range *t {
		if each.is("(") {
			depth++
		} else if each.is(")") {
			depth--
		}
		if depth == 0 {
			inner = (*t)[1:i]
			*t = (*t)[i+1:]
			return inner, nil
		}
	}
	return nil, tokens{}.unexpected()
}

func parseCopy(t tokens) (query, options tokens, err error) {
	if t.begins("(") {
		query, err = parenthesized(&t)
	} else {
		table := tokens{t.next()}
		for t.begins(".") {
			table = append(table, t.next(), t.next())
		}
		columns := tokens{{text: "*", gap: " "}}
		if t.begins("(") {
			columns, err = parenthesized(&t)
		}
		query = slices.Concat(keyword("SELECT"), spaced(columns), keyword("FROM"), spaced(table))
	}
	if err == nil && !t.take("to", "stdout") {
		err = errCopyFile
	}
	return query, t, err
}

// spaced returns tokens that can follow a word.
func spaced(t tokens) tokens {
	t = slices.Clone(t)
	if len(t) > 0 {
		t[0].gap = " "
	}
	return t
}

// parseCopyFormat reads the options in parentheses, and the older ones without.
func parseCopyFormat(t tokens) (*copyFormat, error) {
	f := &copyFormat{name: "text"}
	texts := map[string]string{}
	for len(t) > 0 {
		switch {
		case t.take("with"), t.take("("), t.take(")"), t.take(","):
		case t.begins("csv"), t.begins("binary"), t.take("format"):
			f.name = t.next().value()
		case t.take("header"):
			f.hasHeader = true
			f.matchesHeader = t.take("match")
			if value := t.at(0).value(); boolean.MatchString(value) {
				f.hasHeader = isOn.MatchString(t.next().value())
			}
		case t.take("force_quote", "*"), t.take("force", "quote", "*"):
			f.quotesAll = true
		case t.begins("force_null", "("):
			f.forceNull = columnsOfOption(&t)
		case t.begins("force_not_null", "("):
			f.forceNotNull = columnsOfOption(&t)
		case t.begins("delimiter"), t.begins("null"), t.begins("quote"), t.begins("escape"), t.begins("encoding"):
			name := t.next().value()
			t.take("as")
			if t.at(0).kind != stringToken {
				return nil, t.unexpected()
			}
			texts[name] = t.next().value()
		default:
			return nil, errorf("0A000", "the option %.50q of COPY is not supported", t[0].text)
		}
	}
	return f, f.complete(texts)
}

// columnsOfOption removes an option, and returns its list of columns.
func columnsOfOption(t *tokens) string {
	length := slices.IndexFunc(*t, func(each token) bool { return each.is(")") }) + 1
	if length == 0 {
		length = len(*t)
	}
	columns := (*t)[1:length]
	*t = (*t)[length:]
	return columns.String()
}

// complete checks the options, and takes those that are texts.
func (f *copyFormat) complete(texts map[string]string) error {
	if encoding, ok := texts["encoding"]; ok && !knownSettings["client_encoding"].accepted.MatchString(strings.ToLower(encoding)) {
		return errorf("0A000", "the only encoding of COPY is UTF8")
	}
	option := func(name, otherwise string) string {
		if text, ok := texts[name]; ok {
			return text
		}
		return otherwise
	}
	delimiter, quote := option("delimiter", "\t"), option("quote", `"`)
	escape := option("escape", quote)
	f.null = option("null", `\N`)
	reserved := "\r\n\\.abcdefghijklmnopqrstuvwxyz0123456789"
	switch f.name {
	case "csv":
		delimiter = option("delimiter", ",")
		f.null = option("null", "")
		reserved = "\r\n" + quote
	case "text", "binary":
		isForCSV := f.quotesAll || option("quote", "")+option("escape", "")+f.forceNull+f.forceNotNull != ""
		if isForCSV || (f.name == "binary" && (f.hasHeader || len(texts) > 0)) {
			return errorf("0A000", "an option of COPY does not apply to the format %s", f.name)
		}
	default:
		return errorf("22023", "the format %.50q of COPY is not text, csv or binary", f.name)
	}
	if len(delimiter) != 1 || len(quote) != 1 || len(escape) != 1 {
		return errorf("0A000", "the delimiter, quote and escape of COPY must be one byte each")
	}
	if strings.Contains(reserved, delimiter) || strings.ContainsAny(f.null, "\r\n"+delimiter) {
		return errorf("22023", "COPY cannot use the delimiter %q with the null %.50q", delimiter, f.null)
	}
	f.delimiter = delimiter[0]
	f.quote = quote[0]
	f.escape = escape[0]
	return nil
}

func (f *copyFormat) header(schema *arrow.Schema) (line []byte) {
	for _, field := range schema.Fields() {
		line = append(f.appendValue(line, []byte(field.Name), false), f.delimiter)
	}
	line[len(line)-1] = '\n'
	return line
}

// appendRow is a [rowWriter] for text and CSV.
func (f *copyFormat) appendRow(dst []byte, columns []pgtypes.Encoder, row int) (_ []byte, err error) {
	start := len(dst) + 1
	dst = append(dst, 'd', 0, 0, 0, 0)
	for i := range columns {
		if columns[i].IsNull(row) {
			dst = append(append(dst, f.null...), f.delimiter)
			continue
		}
		if f.value, err = columns[i].Append(f.value[:0], row); err != nil {
			return dst, err
		}
		endsData := len(columns) == 1 && string(f.value) == `\.` // as such a line would
		dst = append(f.appendValue(dst, f.value, f.quotesAll || endsData), f.delimiter)
	}
	dst[len(dst)-1] = '\n'
	binary.BigEndian.PutUint32(dst[start:], uint32(len(dst)-start))
	return dst, nil
}

func (f *copyFormat) appendValue(dst, value []byte, isQuoted bool) []byte {
	if f.name == "text" {
		for _, c := range value {
			if c >= '\b' && c <= '\r' {
				dst = append(dst, '\\', "btnvfr"[c-'\b'])
			} else if c == '\\' || c == f.delimiter {
				dst = append(dst, '\\', c)
			} else {
				dst = append(dst, c)
			}
		}
		return dst
	}
	isSpecial := func(c byte) bool { return c == f.delimiter || c == f.quote || c == '\n' || c == '\r' }
	if !isQuoted && !slices.ContainsFunc(value, isSpecial) && string(value) != f.null {
		return append(dst, value...)
	}
	dst = append(dst, f.quote)
	for _, c := range value {
		if c == f.quote || c == f.escape {
			dst = append(dst, f.escape)
		}
		dst = append(dst, c)
	}
	return append(dst, f.quote)
}

func keyword(text string) tokens { return tokens{{kind: wordToken, text: text, gap: " "}} }
