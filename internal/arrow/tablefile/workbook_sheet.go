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

	"github.com/xuri/excelize/v2"
)

// cell is what excelize's row iterator does not tell of a cell.
type cell struct {
	kind    string // the attribute t
	style   int
	formula bool
}

// cellScanner reads a sheet beside excelize's iterator, which also ends without an error at malformed XML.
type cellScanner struct {
	decoder *xml.Decoder
	row     int
	cells   []cell
	merged  string // the first range of merged cells that spans rows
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
	for {
		token, err := s.decoder.Token()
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
		if err != nil || row <= s.row || row > excelize.TotalRows {
			return fmt.Errorf("row %q follows row %d", reference, s.row)
		}
		s.row = row
	case e.Name.Local == "c":
		column := len(s.cells) + 1
		if reference != "" {
			column, _, err = excelize.CellNameToCoordinates(reference)
		}
		if err != nil || column <= len(s.cells) || column > excelize.MaxColumns {
			return fmt.Errorf("cell %q of row %d is out of order", reference, s.row)
		}
		s.cells = append(s.cells, make([]cell, column-len(s.cells))...)
		c := &s.cells[column-1]
		c.kind = attribute(e, "t")
		c.style, _ = strconv.Atoi(attribute(e, "s")) // 0 without the attribute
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

const columnLetters = "ABCDEFGHIJKLMNOPQRSTUVWXYZ"

// writeSheet writes a line of escaped, tab-separated cells for each row up to the last with a value. It returns the most cells
// in a line.
func (b *workbook) writeSheet(ctx context.Context, s sheet, out *bufio.Writer, note func(string)) (width int, err error) {
	part, err := s.part.Open()
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, part.Close()) }()
	rows, err := b.file.Rows(s.Name)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, rows.Close()) }()
	scanner := cellScanner{decoder: xml.NewDecoder(part)}
	var read, written int // rows
	var uncomputed string
	for ctx.Err() == nil {
		err := scanner.next()
		if errors.Is(err, io.EOF) {
			break
		}
		var values []string
		for ; err == nil && read < scanner.row; read++ {
			if !rows.Next() {
				return 0, errors.Join(fmt.Errorf("excelize cannot read row %d", read+1), rows.Error())
			}
			values, err = rows.Columns(excelize.Options{RawCellValue: true})
		}
		if err != nil {
			return 0, fmt.Errorf("row %d: %w", scanner.row, err)
		}
		filled := 0
		for i, raw := range values {
			c := scanner.cells[i]
			if raw != "" {
				values[i], filled = b.formats.text(c, raw), i+1
			} else if c.formula && c.kind != "str" && uncomputed == "" {
				uncomputed, _ = excelize.CoordinatesToCellName(i+1, scanner.row) // the scanner has checked both
			}
		}
		if filled == 0 {
			continue
		}
		if _, err := out.WriteString(strings.Repeat("\n", scanner.row-1-written) + strings.Join(values[:filled], "\t") + "\n"); err != nil {
			return 0, err
		}
		written, width = scanner.row, max(width, filled)
	}
	if uncomputed != "" {
		note(fmt.Sprintf("formulas without a stored result, as in cell %s, are null; a spreadsheet program computes them when it saves the file", uncomputed))
	}
	if scanner.merged != "" {
		note(fmt.Sprintf("of merged cells such as %q, only the first has the value and the others are null", scanner.merged))
	}
	return width, ctx.Err()
}
