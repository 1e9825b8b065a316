// Package textfile reads the text that users keep in files or pipe to a command: UTF-8, or UTF-16 with a byte order mark.
package textfile

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// NewReader returns r as UTF-8, without its byte order mark. Input that has no mark goes through unmarked, which is [transform.Nop]
// for UTF-8. The text is not validated.
func NewReader(r io.Reader, unmarked transform.Transformer) io.Reader {
	return transform.NewReader(r, unicode.BOMOverride(unmarked))
}

// Read returns all of r. It fails if that is not text, or has more than maxBytes in UTF-8. Errors begin with name, and quote no content.
func Read(r io.Reader, name string, maxBytes int) (string, error) {
	text, err := io.ReadAll(io.LimitReader(NewReader(r, transform.Nop), int64(maxBytes)+1))
	switch {
	case err != nil:
		return "", fmt.Errorf("%s: %w", name, err)
	case len(text) > maxBytes:
		return "", fmt.Errorf("%s has more than %d bytes", name, maxBytes)
	case !utf8.Valid(text), bytes.IndexByte(text, 0) >= 0:
		return "", fmt.Errorf("%s is not UTF-8; save it in that encoding", name)
	}
	return string(text), nil
}

// ReadFile is [Read] for a file. If stdin is not nil, the path "-" stands for it.
func ReadFile(path string, stdin io.Reader, maxBytes int) (string, error) {
	if path == "-" && stdin != nil {
		return Read(stdin, "standard input", maxBytes)
	}
	file, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer file.Close()
	return Read(file, path, maxBytes)
}
