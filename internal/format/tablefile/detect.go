package tablefile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/htmlindex"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/encoding/unicode/utf32"
)

const arrowFileMagic = "ARROW1\x00\x00"

var (
	jsonStart = regexp.MustCompile(`^\s*(\[\s*)?\{\s*["'}]|^\s*\[\s*]\s*$`)
	jsonName  = regexp.MustCompile(`(?i)\.(jsonl?|ndjson)(\.\w+)?$`)
	tsvName   = regexp.MustCompile(`(?i)\.(tsv|tab)(\.\w+)?$`)
)

// head returns the first bytes of the content.
func (in *input) head() ([]byte, error) {
	r, err := in.content(false)
	if err != nil {
		return nil, err
	}
	head, _ := r.Peek(r.Size()) // an error recurs when the file is read
	return head, nil
}

// detectFormat goes by content first, since names of exported files often mislead.
func detectFormat(in *input, opts Options) (string, error) {
	if opts.Format != "" {
		return opts.Format, nil
	}
	head, err := in.head()
	switch {
	case errors.Is(err, errWorkbook):
		return "xlsx", nil
	case err != nil:
		return "", err
	case bytes.HasPrefix(head, []byte("PK\x03\x04")): // within gzip or another archive
		return "", errors.New("a compressed file holds a zip archive or a workbook; unpack it first")
	case bytes.HasPrefix(head, []byte("ORC")) && bytes.IndexByte(head, 0) >= 0, bytes.HasPrefix(head, []byte("Obj\x01")):
		return "", errors.New("ORC and Avro files are not supported; convert them to Parquet")
	case (bytes.HasPrefix(head, []byte("PAR1")) || bytes.HasPrefix(head, []byte("PARE"))) && bytes.IndexByte(head, 0) >= 0, strings.HasSuffix(in.name, ".parquet"):
		return "parquet", nil
	case bytes.HasPrefix(head, []byte(arrowFileMagic)), bytes.HasPrefix(head, []byte("\xff\xff\xff\xff")):
		return "arrow", nil
	}
	text, err := in.text(opts.Encoding, false)
	if err != nil {
		return "", err
	}
	_ = text.fill() // as above
	switch {
	case jsonStart.MatchString(text.data), jsonName.MatchString(in.name):
		return "jsonl", nil
	case tsvName.MatchString(in.name) && strings.Contains(text.data, "\t"):
		return "tsv", nil
	}
	return "csv", nil
}

// detectEncoding returns nil for UTF-8, and the length of a byte order mark.
func detectEncoding(head []byte) (_ encoding.Encoding, mark int) {
	var zeros [2]int
	for i, c := range head {
		if c == 0 {
			zeros[i%2]++
		}
	}
	little, big := unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM), unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM)
	switch s := string(head); {
	case strings.HasPrefix(s, byteOrderMark):
		return nil, len(byteOrderMark)
	case strings.HasPrefix(s, "\xff\xfe\x00\x00"):
		return utf32.UTF32(utf32.LittleEndian, utf32.IgnoreBOM), 4
	case strings.HasPrefix(s, "\xff\xfe"):
		return little, 2
	case strings.HasPrefix(s, "\xfe\xff"):
		return big, 2
	case zeros[1] > len(head)/8 && zeros[0] <= zeros[1]/8:
		return little, 0
	case zeros[0] > len(head)/8 && zeros[1] <= zeros[0]/8:
		return big, 0
	}
	return nil, 0
}

const byteOrderMark = "\xef\xbb\xbf"

// text returns the content as UTF-8. A byte order mark overrides the label.
func (in *input) text(label string, final bool) (*textBuffer, error) {
	head, err := in.head()
	if err != nil {
		return nil, err
	}
	r, err := in.content(final)
	if err != nil {
		return nil, err
	}
	b := &textBuffer{r: r, line: 1}
	enc, mark := detectEncoding(head)
	if label != "" && mark == 0 {
		if enc, err = htmlindex.Get(strings.Replace(strings.ToLower(label), "latin-", "latin", 1)); err != nil {
			return nil, fmt.Errorf("unknown --encoding %q; examples are windows-1252, iso-8859-2, macintosh, shift_jis, gbk and utf-16le", label)
		}
		b.label = label
		if enc == unicode.UTF8 {
			enc, b.label = nil, ""
		}
	}
	if enc != nil {
		b.r = enc.NewDecoder().Reader(r)
	}
	_, err = r.Discard(mark)
	return b, err
}

// textBuffer holds unread text as a string, so that fields can be substrings of it.
type textBuffer struct {
	r       io.Reader
	label   string // of an encoding that the user named
	data    string
	line    int64 // of the start of data
	eof     bool
	err     error
	scratch []byte
}

// fill extends data or sets eof.
func (b *textBuffer) fill() error {
	const step = 256 << 10
	if len(b.data) > MaxRowBytes {
		return fmt.Errorf("line %d: the row is longer than %d MiB; is a closing quotation mark missing?", b.line, MaxRowBytes>>20)
	}
	if b.err != nil {
		return fmt.Errorf("line %d: %w", b.line, b.err)
	}
	// An incomplete row is scanned again after each fill, so a long one must grow geometrically.
	least := 1
	if len(b.data) > step {
		least = len(b.data) / 2
	}
	if size := max(least, step); len(b.scratch) < size {
		b.scratch = make([]byte, size)
	}
	n, err := io.ReadAtLeast(b.r, b.scratch, least)
	b.data += string(b.scratch[:n])
	b.eof, b.err = errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF), err
	return nil
}

// take consumes n bytes, which must not end between a CR and its LF, and checks their encoding.
func (b *textBuffer) take(n int) (string, error) {
	text := b.data[:n]
	if !utf8.ValidString(text) {
		return "", fmt.Errorf("line %d is not UTF-8; name the file's encoding, as in --encoding windows-1252", b.line)
	}
	if b.label != "" && strings.Contains(text, "\ufffd") {
		return "", fmt.Errorf("line %d is not %s; try another --encoding", b.line, b.label)
	}
	breaks := strings.Count(text, "\n")
	if breaks == 0 {
		breaks = strings.Count(text, "\r")
	}
	b.data, b.line = b.data[n:], b.line+int64(breaks)
	return text, nil
}
