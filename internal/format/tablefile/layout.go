package tablefile

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
)

const (
	sampleRecords = 300
	maxPreamble   = 50 // records above the header
)

// layout is the shape of a CSV file.
type layout struct {
	dialect
	header       []string // "" for an unnamed column
	dataLine     int64
	quotedHeader bool
	allQuoted    bool // so quotes say nothing about null
}

// sampled is a record that is not blank.
type sampled struct {
	fields     []field
	line, next int64
	filled     int // fields that are not empty
}

func (r sampled) texts() []string {
	texts := make([]string, len(r.fields))
	for i, f := range r.fields {
		texts[i] = strings.Clone(strings.TrimSpace(f.text))
	}
	return texts
}

// sample is the beginning of a file as one delimiter splits it.
type sample struct {
	delimiter byte
	records   []sampled
	width     int // the most common number of fields
	agreeing  int // records of that width
	err       error
}

var separatorHint = regexp.MustCompile(`^"?(?i:sep)=([[:punct:]\t])"?[\r\n]`)

func takeSample(in *input, opts Options, delimiter byte) (s sample) {
	s.delimiter = delimiter
	text, err := in.text(opts.Encoding, false)
	s.err = err
	if err != nil {
		return s
	}
	from := opts.HeaderLine
	_ = text.fill() // the first fill only records errors
	if hint := separatorHint.FindStringSubmatch(text.data); hint != nil {
		s.delimiter, from = cmp.Or(opts.Delimiter, hint[1][0]), max(from, 2)
	}
	scanner := csvScanner{textBuffer: text, delimiter: s.delimiter, noQuotes: opts.NoQuotes, padded: s.delimiter != ' ', escapes: opts.Escapes}
	s.err = scanner.skipTo(from)
	widths := map[int]int{}
	for size := 0; s.err == nil && len(s.records) < sampleRecords && size < sampleBytes; {
		var r sampled
		r.fields, r.line, s.err = scanner.record()
		if errors.Is(s.err, errAfterQuote) && len(s.records) == 0 && len(scanner.fields) == 0 { // a title, or another delimiter
			r.fields, s.err = []field{{text: "#"}}, scanner.skipTo(r.line+1)
		}
		for _, f := range r.fields {
			if !f.empty() {
				r.filled, size = r.filled+1, size+len(f.text)
			}
		}
		if s.err != nil || r.filled == 0 {
			continue
		}
		r.fields, r.next = slices.Clone(r.fields), max(text.line, r.line+1)
		s.records = append(s.records, r)
		widths[len(r.fields)]++
		if n := widths[len(r.fields)]; n > s.agreeing || (n == s.agreeing && len(r.fields) > s.width) {
			s.width, s.agreeing = len(r.fields), n
		}
	}
	// In a short file, lines of description can outnumber the table below them.
	if n := len(s.records); n > 2 && n < maxPreamble && s.records[n-2].filled > s.width {
		if last := len(s.records[n-1].fields); last == len(s.records[n-2].fields) {
			s.width, s.agreeing = last, widths[last]
		}
	}
	return s
}

// namedHeader returns the record with the most known column names, and their number.
func (s sample) namedHeader(known []string) (index, matches int) {
	for i, r := range s.records[:min(len(s.records), maxPreamble)] {
		if n := len(slices.DeleteFunc(match(r.texts(), known), func(at int) bool { return at < 0 })); n > matches {
			index, matches = i, n
		}
	}
	return index, matches
}

// guessHeader returns the first record that is not a title or description. In doubt it is the first record, because an
// error about field counts is better than a lost row.
func (s sample) guessHeader() int {
	if s.hasUnnamedIndex() {
		return 0
	}
	full := 0
	for _, r := range s.records {
		if len(r.fields) == s.width {
			full = max(full, r.filled)
		}
	}
	top := s.records[:min(len(s.records), maxPreamble)]
	header := slices.IndexFunc(top, func(r sampled) bool {
		index := len(r.fields) == 2 && r.fields[0].empty() // pandas does not name its index
		comment := strings.HasPrefix(r.fields[0].text, "#") && len(r.fields) != s.width
		return index || (r.filled > full/2 && !comment)
	})
	first := slices.IndexFunc(top, func(r sampled) bool { return r.filled >= full && len(r.fields) == s.width })
	for _, i := range []int{first, header} {
		if i <= 0 || top[i].looksLikeData() {
			continue
		}
		gap := top[i-1].next < top[i].line
		typed := slices.ContainsFunc(s.records[i+1:], sampled.looksLikeData)
		// Above a table of text, a lone word may be the name of one column whose values hold the delimiter.
		lowerCase := !slices.ContainsFunc(top[i].texts(), func(name string) bool { return name != strings.ToLower(name) })
		title := top[0].filled == 1 && s.delimiter != '|' &&
			(top[0].isProse() || len(top[0].fields) == s.width || s.width > 2 || (lowerCase && s.delimiter != ';'))
		narrower := !slices.ContainsFunc(top[:i], func(r sampled) bool { return len(r.fields) >= s.width })
		if gap || (i == header && (typed || title)) || (narrower && typed && top[0].isProse()) {
			return i
		}
	}
	// A title can have as many fields as a narrow table. Then it is set off by an empty line, as no other line is.
	if len(top) > 2 && top[0].next < top[1].line && top[1].next == top[2].line && top[0].isProse() &&
		!top[1].looksLikeData() && top[2].looksLikeData() {
		return 1
	}
	return 0
}

// hasUnnamedIndex reports whether the first record is the header that pandas writes for an index of several levels without
// names. Unlike a centred title it reaches the last column, and has a first row number right below it.
func (s sample) hasUnnamedIndex() bool {
	if len(s.records) < 2 {
		return false
	}
	header, row := s.records[0], s.records[1]
	levels := slices.IndexFunc(header.fields, func(f field) bool { return !f.empty() })
	if levels < 2 || levels+header.filled != s.width || len(header.fields) != s.width || len(row.fields) != s.width || header.next != row.line {
		return false
	}
	return slices.ContainsFunc(row.texts()[:levels], func(text string) bool { return text == "0" || text == "1" })
}

func (r sampled) isProse() bool { return strings.ContainsAny(r.fields[0].text, " #") }

// looksLikeData reports whether the record has numbers or dates, other than the series that head the columns of a wide table.
func (r sampled) looksLikeData() bool {
	periods := 0
	for i, text := range r.texts() {
		var p arrowtext.Profile
		p.Add(arrowtext.Value{Text: text, Kind: arrowtext.Untyped}, 0)
		n, err := strconv.Atoi(text)
		switch id := p.Type(p.Style()).ID(); {
		case id == arrow.STRING || id == arrow.NULL:
		case id == arrow.DATE32 || (err == nil && ((n >= 1900 && n <= 2100) || n == i || n == i-1)):
			periods++
		default:
			return true
		}
	}
	return periods == 1
}

// detectLayout finds the delimiter and the header. Known column names decide; without them, the delimiter that gives the most
// records the same number of fields.
func detectLayout(in *input, opts Options) (*layout, error) {
	delimiters := []byte(",|;\t") // a tie goes to the later one, which is rarer in text
	if opts.Delimiter != 0 {
		delimiters = []byte{opts.Delimiter}
	}
	var best sample
	var header int
	var bestScore []int
	for _, delimiter := range delimiters {
		s := takeSample(in, opts, delimiter)
		at, matches := s.namedHeader(names(opts.Declared))
		if opts.NoHeader || opts.HeaderLine > 0 {
			at = 0
		} else if matches == 0 {
			at = s.guessHeader()
		}
		score := []int{matches, 0, 0}
		if len(s.records) > 0 && len(s.records[at].fields) > 1 {
			score[2] = len(s.records[at].fields)
			if s.width > 1 {
				score[1] = s.agreeing
			}
		}
		if order := slices.Compare(score, bestScore); order > 0 || (order == 0 && score[1] > 0) {
			best, header, bestScore = s, at, score
		}
	}
	switch {
	case len(best.records) == 0 && errors.Is(best.err, io.EOF):
		return nil, errEmpty
	case len(best.records) == 0:
		return nil, best.err
	case !opts.NoHeader && opts.HeaderLine == 0 && bestScore[0] == 0 && best.records[header].looksLikeData():
		return nil, fmt.Errorf("line %d looks like data, not column names; use --no-header, or give the line of the names, as in --header-line %[1]d",
			best.records[header].line)
	case header > 0:
		opts.Note(fmt.Sprintf("the header is on line %d; the lines above it are skipped (--header-line overrides this)", best.records[header].line))
	}
	return best.layout(in, header, opts)
}

func (s sample) layout(in *input, header int, opts Options) (*layout, error) {
	r := s.records[header]
	l := &layout{delimiter: s.delimiter, noQuotes: opts.NoQuotes, escapes: opts.Escapes, header: r.texts(), dataLine: r.next}
	l.quotedHeader = slices.ContainsFunc(r.fields, func(f field) bool { return f.quoted })
	l.allQuoted = !slices.ContainsFunc(s.records[header:], func(r sampled) bool {
		return slices.ContainsFunc(r.fields, func(f field) bool { return !f.quoted })
	})
	for i, name := range l.header {
		switch {
		case opts.NoHeader && len(opts.Declared) >= len(l.header):
			l.header[i], l.dataLine = opts.Declared[i].Name, r.line
		case opts.NoHeader && !opts.Infer:
			return nil, fmt.Errorf("line %d has %d fields, but the table has %d columns", r.line, len(l.header), len(opts.Declared))
		case opts.NoHeader:
			l.header[i], l.dataLine = positionalName(i), r.line
		case strings.ContainsRune(name, 0):
			return nil, errors.New("this is not CSV, TSV, JSON, Parquet, Arrow or xlsx; if it is text, name its --encoding")
		}
	}
	// The sample was read without leading spaces. They are padding only if the header has them too.
	text, err := in.text(opts.Encoding, false)
	if err != nil {
		return nil, err
	}
	scanner := csvScanner{textBuffer: text, dialect: l.dialect}
	if err := scanner.skipTo(r.line); err != nil {
		return nil, err
	}
	fields, _, err := scanner.record()
	l.padded = len(fields) > 1 && !slices.ContainsFunc(fields[1:], func(f field) bool { return f.quoted || !strings.HasPrefix(f.text, " ") })
	return l, err
}

func positionalName(i int) string { return "column_" + strconv.Itoa(i+1) }
