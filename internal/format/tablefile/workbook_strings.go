package tablefile

import (
	"bufio"
	"bytes"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf16"
)

const (
	// maxStringsInMemory is the size of the shared strings from which they stay in a temporary file.
	maxStringsInMemory = 64 << 20
	// maxSharedStrings bounds their offsets, which are always in memory.
	maxSharedStrings = 1 << 26
)

// sharedStrings are the texts that cells refer to by number.
type sharedStrings struct {
	text io.ReaderAt
	ends []int64
}

// readSharedStrings reads a part that may be missing. What it returns is valid until the input is closed.
func readSharedStrings(in *input, parts packageParts, name string) (_ *sharedStrings, err error) {
	s := &sharedStrings{}
	if parts[name] == nil {
		return s, nil
	}
	part, err := parts.open(name, maxStreamedPartBytes)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, part.Close()) }()
	file, err := in.temporary(func(out *bufio.Writer) error { return s.extract(in, newXMLStream(part), out) })
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	s.text = file
	if file.Size() <= maxStringsInMemory {
		all := make([]byte, file.Size())
		_, err = io.ReadFull(file, all)
		s.text = bytes.NewReader(all)
	}
	return s, err
}

func (s *sharedStrings) extract(in *input, stream *xmlStream, out *bufio.Writer) error {
	var end int64
	for in.ctx.Err() == nil {
		token, err := stream.Token()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		item, ok := token.(xml.StartElement)
		if !ok || item.Name.Local != "si" {
			continue
		}
		if len(s.ends) == maxSharedStrings {
			return fmt.Errorf("there are more than %d texts; save the sheet as CSV", maxSharedStrings)
		}
		text, err := stream.text(item, "t")
		if err != nil {
			return err
		}
		if _, err := out.WriteString(text); err != nil {
			return err
		}
		end += int64(len(text))
		s.ends = append(s.ends, end)
	}
	return in.ctx.Err()
}

func (s *sharedStrings) get(number string) (string, error) {
	i, err := strconv.Atoi(strings.TrimSpace(number))
	if err != nil || i < 0 || i >= len(s.ends) {
		return "", fmt.Errorf("the workbook has no shared text %.20q", number)
	}
	var start int64
	if i > 0 {
		start = s.ends[i-1]
	}
	if start == s.ends[i] {
		return "", nil
	}
	text := make([]byte, s.ends[i]-start)
	_, err = s.text.ReadAt(text, start)
	return string(text), err
}

// escapedUnits matches what a workbook writes for characters that XML cannot hold: _x000D_ is a carriage return.
var escapedUnits = regexp.MustCompile(`(_x[0-9A-Fa-f]{4}_)+`)

func unescapeText(text string) string {
	if !strings.Contains(text, "_x") {
		return text
	}
	return escapedUnits.ReplaceAllStringFunc(text, func(escapes string) string {
		var units []uint16
		for ; escapes != ""; escapes = escapes[len("_x0000_"):] {
			unit, _ := strconv.ParseUint(escapes[2:6], 16, 16) // the expression has checked it
			units = append(units, uint16(unit))
		}
		return string(utf16.Decode(units))
	})
}
