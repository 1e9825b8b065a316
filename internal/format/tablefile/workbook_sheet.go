package tablefile

import (
	"bufio"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
)

// The size of a sheet.
const (
	maxSheetRows    = 1 << 20
	maxSheetColumns = 1 << 14
)

// cell is a cell as its sheet stores it.
type cell struct {
	value   string // with a shared text in place of its number
	kind    string // the attribute t
	style   int
	formula bool
}

// cellScanner reads the rows of a sheet.
type cellScanner struct {
	stream   *xmlStream
	strings  *sharedStrings
	row      int
	cells    []cell
	rowBytes int
	merged   string // the first range of merged cells that spans rows
}

// cellAt parses a reference such as B3. Both numbers count from 1.
func cellAt(reference string) (column, row int, ok bool) {
	reference = strings.ToUpper(strings.ReplaceAll(reference, "$", ""))
	digits := strings.TrimLeft(reference, columnLetters)
	letters := reference[:len(reference)-len(digits)]
	for _, letter := range letters {
		column = column*len(columnLetters) + int(letter-'A') + 1
	}
	row, err := strconv.Atoi(digits)
	return column, row, err == nil && len(letters) >= 1 && len(letters) <= 3
}

func cellName(column, row int) string {
	name := strconv.Itoa(row)
	for ; column > 0; column = (column - 1) / len(columnLetters) {
		name = string(columnLetters[(column-1)%len(columnLetters)]) + name
	}
	return name
}

func attribute(e xml.StartElement, name string) string {
	for _, a := range e.Attr {
		if a.Name.Local == name {
			return a.Value
		}
	}
	return ""
}

// next moves to the next row that the sheet stores, or returns io.EOF.
func (s *cellScanner) next() error {
	s.cells = s.cells[:0]
	s.rowBytes = 0
	for {
		token, err := s.stream.Token()
		if err != nil {
			return err
		}
		switch e := token.(type) {
		case xml.EndElement:
			if e.Name.Local == "row" && e.Name.Space != drawingNamespace {
				return nil
			}
		case xml.StartElement:
			if err := s.start(e); err != nil {
				return err
			}
		}
	}
}

// drawingNamespace has an element named row too, in the anchors of controls.
const drawingNamespace = "http://schemas.openxmlformats.org/drawingml/2006/spreadsheetDrawing"

func (s *cellScanner) start(e xml.StartElement) (err error) {
	switch reference := attribute(e, "r"); {
	case e.Name.Space == drawingNamespace:
	case e.Name.Local == "row":
		row := s.row + 1
		if reference != "" {
			row, err = strconv.Atoi(reference)
		}
		if err != nil || row <= s.row || row > maxSheetRows {
			return fmt.Errorf("row %q follows row %d", reference, s.row)
		}
		s.row = row
	case e.Name.Local == "c":
		column := len(s.cells) + 1
		ok := true
		if reference != "" {
			column, _, ok = cellAt(reference)
		}
		if !ok || column <= len(s.cells) || column > maxSheetColumns {
			return fmt.Errorf("cell %q of row %d is out of order", reference, s.row)
		}
		s.cells = append(s.cells, make([]cell, column-len(s.cells))...)
		c := &s.cells[column-1]
		c.kind = attribute(e, "t")
		c.style, _ = strconv.Atoi(attribute(e, "s")) // 0 without the attribute
	case len(s.cells) > 0 && (e.Name.Local == "v" || e.Name.Local == "is"):
		return s.readValue(e)
	case e.Name.Local == "f" && len(s.cells) > 0:
		s.cells[len(s.cells)-1].formula = true
	case e.Name.Local == "mergeCell" && s.merged == "":
		area := attribute(e, "ref")
		from, to, _ := strings.Cut(area, ":")
		if strings.TrimLeft(from, columnLetters) != strings.TrimLeft(to, columnLetters) {
			s.merged = area
		}
	}
	return nil
}

func (s *cellScanner) readValue(e xml.StartElement) error {
	holder := "v"
	if e.Name.Local == "is" {
		holder = "t"
	}
	value, err := s.stream.text(e, holder)
	if err != nil || value == "" {
		return err
	}
	c := &s.cells[len(s.cells)-1]
	if c.kind == "s" && holder == "v" {
		if value, err = s.strings.get(value); err != nil {
			return err
		}
	}
	c.value = value
	s.rowBytes += len(value)
	if s.rowBytes > MaxRowBytes {
		return fmt.Errorf("the row has more than %d MiB", MaxRowBytes>>20)
	}
	return nil
}

const columnLetters = "ABCDEFGHIJKLMNOPQRSTUVWXYZ"

// totalsRow is the last row of a table in a sheet, where the table marks it as one of totals. Columns count from 1.
type totalsRow struct {
	table       string
	first, last int
}

// totalsRows returns those of a sheet's tables, by the number of their row.
func (b *workbook) totalsRows(s sheet) (map[int][]totalsRow, error) {
	links, err := b.parts.relationships(s.part)
	if err != nil {
		return nil, err
	}
	totals := map[int][]totalsRow{}
	for _, link := range links {
		if !link.is("table") || b.parts[link.Target] == nil {
			continue
		}
		var table struct {
			Name   string `xml:"displayName,attr"`
			Area   string `xml:"ref,attr"`
			Totals int    `xml:"totalsRowCount,attr"`
		}
		if err := b.parts.decode(link.Target, &table); err != nil {
			return nil, err
		}
		from, to, _ := strings.Cut(table.Area, ":")
		first, _, fromOK := cellAt(from)
		last, row, toOK := cellAt(to)
		if table.Totals > 0 && fromOK && toOK {
			totals[row] = append(totals[row], totalsRow{table: table.Name, first: first, last: last})
		}
	}
	return totals, nil
}

// writeSheet writes a line of escaped, tab-separated cells for each row up to the last with a value. It returns the most cells
// in a line.
func (b *workbook) writeSheet(ctx context.Context, s sheet, out *bufio.Writer, note func(string)) (width int, err error) {
	totals, err := b.totalsRows(s)
	if err != nil {
		return 0, err
	}
	part, err := b.parts.open(s.part, maxStreamedPartBytes)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, part.Close()) }()
	scanner := cellScanner{stream: newXMLStream(part), strings: b.strings}
	var written int // rows
	var uncomputed, rounded string
	var values []string
	for ctx.Err() == nil {
		err := scanner.next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return 0, fmt.Errorf("row %d: %w", scanner.row, err)
		}
		for _, t := range totals[scanner.row] {
			last := min(t.last, len(scanner.cells))
			clear(scanner.cells[min(t.first-1, last):last])
			note(fmt.Sprintf("row %d has the totals of the table %q, which are left out", scanner.row, t.table))
		}
		values = values[:0]
		filled := 0
		for i, c := range scanner.cells {
			values = append(values, "")
			if c.value != "" {
				text, isRounded := b.formats.text(c)
				if isRounded && rounded == "" {
					rounded = cellName(i+1, scanner.row)
				}
				values[i] = text
				filled = i + 1
			} else if c.formula && c.kind != "str" && uncomputed == "" {
				uncomputed = cellName(i+1, scanner.row)
			}
		}
		if filled == 0 {
			continue
		}
		if _, err := out.WriteString(strings.Repeat("\n", scanner.row-1-written) + strings.Join(values[:filled], "\t") + "\n"); err != nil {
			return 0, err
		}
		written = scanner.row
		width = max(width, filled)
	}
	if uncomputed != "" {
		note(fmt.Sprintf("formulas without a stored result, as in cell %s, are null; a spreadsheet program computes them when it saves the file", uncomputed))
	}
	if rounded != "" {
		note(fmt.Sprintf("times with finer digits, as in cell %s, are rounded to the millisecond", rounded))
	}
	if scanner.merged != "" {
		note(fmt.Sprintf("of merged cells such as %q, only the first has the value and the others are null", scanner.merged))
	}
	return width, ctx.Err()
}
