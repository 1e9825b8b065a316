package tablefile

import (
	"archive/zip"
	"bufio"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

type sheet struct {
	Name     string `xml:"name,attr"`
	State    string `xml:"state,attr"`
	Relation string `xml:"id,attr"`
	part     string
}

// workbook is an open .xlsx file.
type workbook struct {
	parts   packageParts
	strings *sharedStrings
	sheets  []sheet
	formats cellFormats
}

// openWorkbook replaces the input by one of its sheets as TSV, with a line for each row, so that titles, headers and types are
// found as in any text file.
func openWorkbook(in *input, opts Options) (*textFile, error) {
	if err := in.drain(); err != nil {
		return nil, err
	}
	if opts.Delimiter != 0 || opts.Encoding != "" || opts.NoQuotes || opts.Quotes || opts.Escapes != 0 {
		opts.Note("the flags for delimiters, quotes, escapes and encodings do not apply to xlsx")
	}
	opts.Delimiter, opts.Encoding, opts.NoQuotes, opts.Quotes, opts.Escapes = '\t', "utf-8", true, false, escapesSheet
	if err := convertWorkbook(in, opts); err != nil {
		return nil, err
	}
	return openText(in, "tsv", opts)
}

func convertWorkbook(in *input, opts Options) (err error) {
	defer recoverAs(&err)
	book, err := newWorkbook(in)
	if err != nil {
		return fmt.Errorf("corrupt, truncated or unsupported xlsx data: %w", err)
	}
	candidates, err := book.choose(opts.Sheet)
	if err != nil {
		return err
	}
	var width int
	for _, s := range candidates {
		err := in.spoolWritten(func(out *bufio.Writer) (err error) {
			width, err = book.writeSheet(in.ctx, s, out, opts.Note)
			return err
		})
		if err != nil {
			return fmt.Errorf("sheet %q: %w", s.Name, err)
		}
		if width == 0 {
			continue
		}
		if len(book.sheets) > 1 && opts.Sheet == "" {
			opts.Note(fmt.Sprintf("only the sheet %q is read; --sheet chooses among %s", s.Name, book.sheetNames()))
		}
		break
	}
	lines := bufio.NewScanner(in.raw(true))
	lines.Buffer(nil, MaxRowBytes)
	return in.spoolWritten(func(out *bufio.Writer) error { // a sheet does not store the empty cells at the end of a row
		_, _ = out.WriteString(byteOrderMark) // so that no cell is taken for the magic bytes of a format; Flush reports errors
		for lines.Scan() {
			line := lines.Text()
			if line != "" || opts.KeepBlankRows {
				line += strings.Repeat("\t", width-1-strings.Count(line, "\t"))
			}
			_, _ = out.WriteString(line + "\n")
		}
		return lines.Err()
	})
}

func newWorkbook(in *input) (*workbook, error) {
	archive, err := zip.NewReader(in.stored, in.stored.Size())
	if err != nil {
		return nil, err
	}
	book := &workbook{parts: partsOf(archive)}
	main, err := book.parts.mainPart()
	if err != nil {
		return nil, err
	}
	var contents struct {
		Sheets     []sheet `xml:"sheets>sheet"`
		Properties struct {
			From1904 bool `xml:"date1904,attr"`
		} `xml:"workbookPr"`
	}
	if err := book.parts.decode(main, &contents); err != nil {
		return nil, err
	}
	links, err := book.parts.relationships(main)
	if err != nil {
		return nil, err
	}
	for _, s := range contents.Sheets {
		at := slices.IndexFunc(links, func(r relationship) bool { return r.ID == s.Relation })
		if at < 0 || !links[at].is("worksheet") { // charts and macro modules are sheets too
			continue
		}
		if book.parts[links[at].Target] == nil {
			return nil, fmt.Errorf("sheet %q is missing", s.Name)
		}
		s.part = links[at].Target
		book.sheets = append(book.sheets, s)
	}
	book.formats.from1904 = contents.Properties.From1904
	if book.formats.byStyle, err = readCellFormats(book.parts, targetOf(links, "styles", "xl/styles.xml")); err != nil {
		return nil, err
	}
	book.strings, err = readSharedStrings(in, book.parts, targetOf(links, "sharedStrings", "xl/sharedstrings.xml"))
	return book, err
}

// choose returns the sheet with a name or a number from 1, or without either the visible ones.
func (b *workbook) choose(wanted string) ([]sheet, error) {
	sheets := slices.DeleteFunc(slices.Clone(b.sheets), func(s sheet) bool {
		if wanted == "" {
			return s.State != "" && s.State != "visible"
		}
		return !strings.EqualFold(s.Name, wanted)
	})
	if len(sheets) > 0 {
		return sheets, nil
	}
	if n, err := strconv.Atoi(wanted); err == nil && n >= 1 && n <= len(b.sheets) {
		return b.sheets[n-1 : n], nil
	}
	return nil, fmt.Errorf("there is no visible sheet %q; --sheet chooses among %s", wanted, b.sheetNames())
}

func (b *workbook) sheetNames() string {
	quoted := make([]string, len(b.sheets))
	for i, s := range b.sheets {
		quoted[i] = strconv.Quote(s.Name)
	}
	return strings.Join(quoted, ", ")
}
