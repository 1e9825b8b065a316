package tablefile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/htmlindex"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/tidemark-io/tidemark/internal/base/textfile"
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

const byteOrderMark = "\xef\xbb\xbf"

// text returns the content as UTF-8. A byte order mark overrides the label.
func (in *input) text(label string, final bool) (*textBuffer, error) {
	b := &textBuffer{label: label, line: 1}
	var unmarked transform.Transformer = transform.Nop
	if label != "" {
		named, err := htmlindex.Get(label)
		if err != nil {
			return nil, fmt.Errorf("unknown --encoding %q; examples are windows-1252, iso-8859-2, macintosh, shift_jis, gbk and utf-16le", label)
		}
		b.isConverted = named != unicode.UTF8
		if b.isConverted {
			unmarked = named.NewDecoder()
		}
	}
	r, err := in.content(final)
	if err != nil {
		return nil, err
	}
	b.r = textfile.NewReader(r, unmarked)
	return b, nil
}

// textBuffer holds unread text as a string, so that fields can be substrings of it.
type textBuffer struct {
	r           io.Reader
	label       string // of an encoding that the user named
	isConverted bool   // from that encoding, whose decoder puts U+FFFD for invalid bytes
	data        string
	line        int64 // of the start of data
	eof         bool
	err         error
	scratch     []byte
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
	if b.label == "" && strings.Contains(text, "\x00") {
		return "", fmt.Errorf("line %d has a zero byte; name the file's encoding, as in --encoding utf-16le or --encoding utf-8", b.line)
	}
	if b.isConverted && strings.Contains(text, "\ufffd") {
		return "", fmt.Errorf("line %d is not %s; try another --encoding", b.line, b.label)
	}
	breaks := strings.Count(text, "\n")
	if breaks == 0 {
		breaks = strings.Count(text, "\r")
	}
	b.data, b.line = b.data[n:], b.line+int64(breaks)
	return text, nil
}
