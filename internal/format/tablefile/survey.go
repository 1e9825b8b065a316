package tablefile

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/format/jsonscan"
)

var errEmpty = errors.New("the input is empty")

// textFile is a CSV or JSON file after its first pass.
type textFile struct {
	in      *input
	opts    Options
	layout  *layout // nil for JSON
	columns []*column

	strayLine       int64 // see csvScanner
	hasNotedCleared bool
}

type column struct {
	arrow.Field
	*evidence // nil after the first pass: a data set has many files
	style     arrowtext.Style
	skipped   bool // its values tell nothing that is needed
	filler    bool // it has no name and no values
}

type evidence struct {
	profile arrowtext.Profile
	// The first row's value and the profile of the next few, to notice a row of units.
	first arrowtext.Example
	below arrowtext.Profile
}

func openText(in *input, format string, opts Options) (*textFile, error) {
	if opts.Infer && in.pipe != nil {
		opts.Note("reading to the end before writing, to infer the types")
		if err := in.drain(); err != nil {
			return nil, err
		}
	}
	if format == "tsv" {
		opts.Delimiter = cmp.Or(opts.Delimiter, '\t')
	}
	f, notes, err := examineDialects(in, format, opts)
	for _, note := range notes {
		opts.Note(note)
	}
	if err != nil {
		return nil, err
	}
	f.opts.Note = opts.Note
	return f, f.settle()
}

func (f *textFile) rows(final bool) (rowSource, error) {
	text, err := f.in.text(f.opts.Encoding, final)
	if f.layout == nil {
		rows := &jsonRows{textBuffer: text, nulls: f.opts.Nulls, index: map[string]int{}}
		rows.checker = jsonscan.Checker{MaxDepth: arrowtext.MaxDepth, AllowsNonFinite: true, KeepsMembers: true}
		if final {
			rows.absent.Kind = arrowtext.Omitted
		}
		return rows, err
	}
	scanner := csvScanner{textBuffer: text, dialect: f.layout.dialect, skipStray: f.skipsStrayQuotes()}
	if !f.opts.Quotes {
		scanner.width = len(f.layout.header)
	}
	return &csvRows{scanner: scanner, layout: f.layout, opts: f.opts, values: make([]arrowtext.Value, len(f.layout.header))}, err
}

func (f *textFile) addColumns(all []string) {
	declared := names(f.opts.Declared)
	for _, name := range all[len(f.columns):] {
		c := &column{Name: name, Nullable: true, evidence: &evidence{}}
		c.filler = f.layout != nil && f.layout.header[len(f.columns)] == ""
		if at := locate(name, declared); at >= 0 && (!f.opts.Grow || !canGrow(f.opts.Declared[at].Type)) {
			c.Type, c.profile.Declared, c.filler = f.opts.Declared[at].Type, true, false
			c.skipped = arrowtext.IsText(c.Type)
		}
		f.columns = append(f.columns, c)
	}
}

// survey profiles every value. A malformed file fails here, before anything is stored.
func (f *textFile) survey() error {
	rows, err := f.rows(false)
	if err != nil {
		return err
	}
	f.addColumns(rows.columns())
	if csv, ok := rows.(*csvRows); ok {
		noteRenamed(csv.header(), csv.columns(), f.opts.Note)
		defer func() { f.strayLine = csv.scanner.strayLine }()
	}
	var last arrowtext.Example
	for count := int64(0); ; count++ {
		values, line, err := rows.next()
		switch {
		case errors.Is(err, errSampleEnd):
			return nil
		case errors.Is(err, io.EOF):
			f.in.rows = count
			if totalsLabel.MatchString(last.Text) {
				f.opts.Note(fmt.Sprintf("line %d looks like a row of totals, and is read as data", last.Line))
			}
			return nil
		case err != nil:
			return err
		case len(values) > len(f.columns):
			f.addColumns(rows.columns())
		}
		for i, v := range values {
			f.columns[i].add(v, line, count)
			if i == 0 {
				last = arrowtext.Example{Text: v.Text, Line: line}
			}
		}
	}
}

var totalsLabel = regexp.MustCompile(`(?i)^\s*((grand )?totals?|sum|summe|gesamt):?\s*$`)

func (c *column) add(v arrowtext.Value, line, row int64) {
	if c.skipped {
		return
	}
	c.profile.Add(v, line)
	if row == 0 {
		c.first = arrowtext.Example{Text: strings.Clone(v.Text), Line: line}
	} else if row < sampleRecords {
		c.below.Add(v, line)
	}
}

// oddValue returns a value that made text of a column with another type, if there is one.
func (c *column) oddValue() arrowtext.Example {
	if c.profile.FirstText.Text == "" && !arrowtext.IsText(arrowtext.Concrete(c.below.Type(c.style))) {
		return c.first
	}
	return c.profile.FirstText
}

// commonStyle returns the style that some column proves and none contradicts.
func (f *textFile) commonStyle() (common arrowtext.Style) {
	var mixedDecimal, mixedOrder bool
	for _, c := range f.columns {
		s := c.profile.Style()
		common = overlay(common, s)
		mixedDecimal = mixedDecimal || (s.Decimal != 0 && s.Decimal != common.Decimal)
		mixedOrder = mixedOrder || (s.DateOrder != 0 && s.DateOrder != common.DateOrder)
	}
	if mixedDecimal {
		common.Decimal = 0
	}
	if mixedOrder {
		common.DateOrder = 0
	}
	return common
}

func overlay(s, fallback arrowtext.Style) arrowtext.Style {
	s.Decimal, s.DateOrder = cmp.Or(s.Decimal, fallback.Decimal), cmp.Or(s.DateOrder, fallback.DateOrder)
	return s
}

// usualDecimal returns the mark that the delimiter suggests for a value such as 1,234, or 0 if it leaves a doubt.
func (f *textFile) usualDecimal(example string) byte {
	switch {
	case f.layout == nil || f.layout.delimiter == ',', f.layout.delimiter != ';' && strings.Contains(example, "."):
		return '.'
	case f.layout.delimiter == ';' && strings.Contains(example, ","):
		return ','
	}
	return 0
}

// isDoubtful reports whether [textFile.usualDecimal] is a guess for a value, which may be empty. A point is none in JSON or between commas.
func (f *textFile) isDoubtful(example string) bool {
	hasPoints := f.layout == nil || f.layout.delimiter == ','
	return example != "" && (!hasPoints || strings.Contains(example, ","))
}

// settle gives each column its style and type. The user's flags decide first, then the column, then the rest of the file.
func (f *textFile) settle() error {
	common := f.commonStyle()
	for _, c := range f.columns {
		p := &c.profile
		c.filler = c.filler && !p.HasValues()
		c.style = overlay(overlay(f.opts.Style, p.Style()), common)
		guessesDecimal := c.style.Decimal == 0 && f.isDoubtful(p.AmbiguousNumber.Text)
		c.style.Decimal = cmp.Or(c.style.Decimal, f.usualDecimal(p.AmbiguousNumber.Text))
		c.style.KeepStrings = f.opts.Grow
		if !p.Declared {
			c.Type = p.Type(c.style)
			if !f.opts.Infer && !f.opts.Grow {
				continue
			}
		}
		describe := func(e arrowtext.Example) string {
			return fmt.Sprintf("line %d, column %q: %s", e.Line, c.Name, arrowtext.Quote(e.Text))
		}
		if date, year := p.ShortYear(); year != 0 && c.style.FirstYear == 0 && !arrowtext.IsText(c.Type) {
			f.opts.Note(fmt.Sprintf("%s is read as a date in %d, since two-digit years are taken as %d to %d (see --first-year)",
				describe(date), year, arrowtext.DefaultFirstYear, arrowtext.DefaultFirstYear+99))
		}
		if guessesDecimal && c.style.Decimal != 0 && !arrowtext.IsText(c.Type) {
			f.opts.Note(fmt.Sprintf("%s is read with %q as the decimal mark, which no other value confirms (see --decimal)",
				describe(p.AmbiguousNumber), string(c.style.Decimal)))
		}
		switch {
		case arrowtext.IsText(c.Type):
			if odd := c.oddValue(); odd.Text != "" {
				f.opts.Note(describe(odd) + " is unlike the other values, so the column is text (see --null and --schema)")
			}
		case p.AmbiguousNumber.Text != "" && c.style.Decimal == 0:
			return fmt.Errorf("%s %w", describe(p.AmbiguousNumber), arrowtext.ErrAmbiguousNumber)
		case p.AmbiguousDate.Text != "" && c.style.DateOrder == 0:
			return fmt.Errorf("%s %w", describe(p.AmbiguousDate), arrowtext.ErrAmbiguousDate)
		case p.DottedDate.Text != "" && c.style.DateOrder == 0:
			f.opts.Note(describe(p.DottedDate) + " is read with the day first, which no other value confirms (see --date-order)")
		case c.Type.ID() == arrow.FLOAT64 && p.Rounded(c.style).Text != "":
			f.opts.Note(describe(p.Rounded(c.style)) + " has more digits than a float64 keeps, and is rounded; a decimal column would keep them")
		case f.opts.Style.Decimal == 0 && p.Style().Decimal == ',' && f.usualDecimal(",") != ',':
			f.opts.Note(fmt.Sprintf("column %q is read with decimal commas (see --decimal and --schema)", c.Name))
		}
	}
	for _, c := range f.columns {
		c.evidence = nil
	}
	return nil
}

func (f *textFile) fields() []arrow.Field {
	var fields []arrow.Field
	for _, c := range f.columns {
		if !c.filler {
			fields = append(fields, c.Field)
		}
	}
	return fields
}

func (f *textFile) rowNumbers() string {
	if f.layout == nil || f.columns[0].filler || !arrow.IsInteger(f.columns[0].Type.ID()) {
		return ""
	}
	if name := f.layout.header[0]; name != "" && name != "Unnamed: 0" { // what pandas calls it after reading it back
		return ""
	}
	return f.columns[0].Name
}
