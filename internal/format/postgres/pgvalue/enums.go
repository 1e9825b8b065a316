package pgvalue

import (
	"bytes"
	"iter"
)

// Form is how the text of a type holds other values.
type Form int

// The forms of the types that can have an enum within them.
const (
	Enum Form = iota
	Array
	Composite
	Range
	Multirange
)

// Enums says where the text of a type has the labels of enums.
type Enums struct {
	Form Form
	// OID is the type id of an [Enum].
	OID uint32
	// Parts has the fields of a [Composite], which are nil if they have no enum, or else the one type of the elements or bounds.
	Parts []*Enums
}

// VisitLabels passes on each label in a text, which is nil for null. e may be nil. visit must not keep the label.
func (e *Enums) VisitLabels(text []byte, visit func(enum uint32, label []byte)) {
	switch {
	case e == nil || text == nil:
	case e.Form == Enum:
		visit(e.OID, text)
	case e.Form == Array:
		for element := range Elements(text) {
			e.Parts[0].VisitLabels(element, visit)
		}
	case len(text) > 2 && string(text) != "empty":
		for i, field := range fields(text[1 : len(text)-1]) {
			e.visitField(i, field, visit)
		}
	}
}

func (e *Enums) visitField(i int, field []byte, visit func(enum uint32, label []byte)) {
	part := e.Parts[0]
	switch {
	case len(field) == 0 || (e.Form == Composite && i >= len(e.Parts)): // the text may be older than the type
		return
	case e.Form == Composite:
		part = e.Parts[i]
	case e.Form == Multirange && i%2 == 0: // a lower bound, after its bracket
		field = field[1:]
	case e.Form == Multirange:
		field = field[:len(field)-1]
	}
	if part != nil {
		part.VisitLabels(unquote(field), visit)
	}
}

// fields splits a text at the commas outside of quotes. Composites and ranges double a quote within a field.
func fields(text []byte) iter.Seq2[int, []byte] {
	return func(yield func(int, []byte) bool) {
		n, start, isQuoted := 0, 0, false
		for at, c := range text {
			isQuoted = isQuoted != (c == '"')
			if c != ',' || isQuoted {
				continue
			}
			if !yield(n, text[start:at]) {
				return
			}
			n++
			start = at + 1
		}
		yield(n, text[start:])
	}
}

// unquote returns nil for an empty field, which is null or an infinite bound.
func unquote(field []byte) []byte {
	if len(field) == 0 {
		return nil
	}
	if len(field) < 2 || field[0] != '"' {
		return field
	}
	text := bytes.ReplaceAll(field[1:len(field)-1], []byte(`""`), []byte(`"`))
	return append([]byte{}, bytes.ReplaceAll(text, []byte(`\\`), []byte(`\`))...)
}
