// Package checkpoint encodes and decodes Kafka's checkpoint files. They are text with LF line ends:
//
//	0          version
//	2          number of entries
//	0 0        one entry a line, fields separated by white space
//	1 50
//
// An empty file, and one with only the version, has no entries. Like Kafka, the decoder accepts CR LF and a missing
// final line end.
package checkpoint

import (
	"fmt"
	"strconv"
	"strings"
)

// Version is the only version of the format.
const Version = 0

// Line is one line of a file, without its line end.
type Line struct {
	Text     string
	Number   int   // from 1
	Position int64 // of its first byte
}

// SyntaxError is a line that does not decode.
type SyntaxError struct {
	Line
	Reason string
}

func (e *SyntaxError) Error() string { return fmt.Sprintf("line %d: %s", e.Number, e.Reason) }

// VersionError is a file of a version other than [Version].
type VersionError struct{ Found int64 }

func (e *VersionError) Error() string { return fmt.Sprintf("unknown checkpoint version %d", e.Found) }

// Encode returns a file with count entries; entry appends the fields of entry i.
func Encode(count int, entry func(dst []byte, i int) []byte) []byte {
	dst := fmt.Appendf(nil, "%d\n%d\n", Version, count)
	for i := range count {
		dst = append(entry(dst, i), '\n')
	}
	return dst
}

// Decode calls entry with each entry's line. Errors, entry's included, are a [*SyntaxError] or a [*VersionError].
func Decode(data []byte, entry func(line string) error) error {
	lines, err := Body(data)
	if err != nil || len(lines) == 0 {
		return err
	}
	head, entries := lines[0], lines[1:]
	count, err := strconv.ParseInt(head.Text, 10, 32)
	if err != nil || count < 0 {
		return &SyntaxError{head, fmt.Sprintf("want a number of entries, found %q", head.Text)}
	}
	if int64(len(entries)) != count {
		return &SyntaxError{head, fmt.Sprintf("%d entries are announced and %d there", count, len(entries))}
	}
	for _, line := range entries {
		if err := entry(line.Text); err != nil {
			return &SyntaxError{line, err.Error()}
		}
	}
	return nil
}

// Body checks the version and returns the lines after it. It fails as [Decode] does.
func Body(data []byte) ([]Line, error) {
	var lines []Line
	var position int64
	for text := range strings.Lines(string(data)) {
		lines = append(lines, Line{strings.TrimSuffix(strings.TrimSuffix(text, "\n"), "\r"), len(lines) + 1, position})
		position += int64(len(text))
	}
	if len(lines) == 0 {
		return nil, nil
	}
	version, err := strconv.ParseInt(lines[0].Text, 10, 64)
	if err != nil {
		return nil, &SyntaxError{lines[0], fmt.Sprintf("want a version, found %q", lines[0].Text)}
	}
	if version != Version {
		return nil, &VersionError{version}
	}
	return lines[1:], nil
}
