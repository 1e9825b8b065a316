package decode

import (
	"maps"
	"slices"
	"strings"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
)

const (
	// One record adds at most maxNewKeys fields to an object that has some, and maxNewFields at all depths together.
	maxNewKeys, maxNewFields = 200, 600
	// maxWidthFactor is how many times those limits can grow, which is about all that a table takes.
	maxWidthFactor = 5
	// maxWideKinds bounds the entries of [wideRecords].
	maxWideKinds = 256
)

// RecordID tells a record that is decoded again from another one with the same text.
type RecordID struct {
	Partition int32
	Offset    int64
}

// wideRecords has the records that were beyond the limits, by the path of their first new field.
type wideRecords map[string][]RecordID

func (w wideRecords) add(path string, id RecordID) {
	if len(w) >= maxWideKinds {
		clear(w)
	}
	if known := w[path]; len(known) < maxWidthFactor && !slices.Contains(known, id) {
		w[strings.Clone(path)] = append(known, id)
	}
}

// countBefore returns how many records with a path came before one.
func (w wideRecords) countBefore(path string, id RecordID) int {
	if at := slices.Index(w[path], id); at >= 0 {
		return at
	}
	return len(w[path])
}

// widthLimit keeps a single record from using up the fields of a table. A record beyond the limits adds none of its keys instead of
// the first ones, because it may be decoded several times and would add more each time. Each such record raises the limits for
// the later ones of the call, since a topic's records may really be that wide. In later calls it does so for the records whose new
// fields begin with the same one.
type widthLimit struct {
	factor int
	// added has the paths that the current record may add, and isExceeded says that it had more.
	added      map[string]bool
	isExceeded bool
	// firstPath is the path of the current record's first new field, and record its index in the call.
	firstPath string
	record    int

	earlier wideRecords
	idOf    func(record int) RecordID
}

// newWidthLimit lets the records that make a table have all their fields.
func newWidthLimit(isFirst bool) widthLimit {
	l := widthLimit{factor: 1, added: map[string]bool{}}
	if isFirst {
		l.factor = maxWidthFactor
	}
	return l
}

func (l *widthLimit) endRecord() {
	if l.isExceeded {
		l.factor = min(l.factor+1, maxWidthFactor)
		l.earlier.add(l.firstPath, l.idOf(l.record))
	}
	l.record++
	l.firstPath = ""
	l.isExceeded = false
	clear(l.added)
}

// chooseKeys returns the new keys of a struct's object that may become fields. A key whose value is too wide by itself does not
// count against the others.
func (l *widthLimit) chooseKeys(n *jsonNode, object string) map[string]bool {
	keys, paths := map[string]bool{}, map[string]bool{}
	for in := (jsonInput{text: object, at: 1}); !in.closes(); {
		key := in.value().Text
		v := in.value()
		if _, known := n.index[key]; known || !mayAddField(key, v) {
			continue
		}
		own := map[string]bool{}
		if l.collect(own, n.path.child(key), v) {
			keys[key] = true
			maps.Copy(paths, own)
		}
		if len(keys) > maxNewKeys*l.factor || len(paths) > maxNewFields*l.factor {
			l.isExceeded = true
			return nil
		}
	}
	if !l.reserve(paths) {
		return nil
	}
	return keys
}

// allowsValue reports whether a field that has no type yet may get that of a value.
func (l *widthLimit) allowsValue(path fieldPath, v arrowtext.Value) bool {
	paths := map[string]bool{}
	return l.collect(paths, path, v) && l.reserve(paths)
}

// collect adds the paths of a value and of all within it. It reports whether they are within the limit.
func (l *widthLimit) collect(paths map[string]bool, path fieldPath, v arrowtext.Value) bool {
	if l.firstPath == "" {
		l.firstPath = path.text
		repeats := l.earlier.countBefore(path.text, l.idOf(l.record))
		l.factor = max(l.factor, min(1+repeats, maxWidthFactor))
	}
	paths[path.text] = true
	if len(paths) > maxNewFields*l.factor {
		l.isExceeded = true
		return false
	}
	if !isNested(v) || path.depth >= maxShapeDepth {
		return true
	}
	for in := (jsonInput{text: v.Text, at: 1}); !in.closes(); {
		key := elementName
		if v.Text[0] == '{' {
			key = in.value().Text
		}
		if member := in.value(); mayAddField(key, member) && !l.collect(paths, path.child(key), member) {
			return false
		}
	}
	return true
}

// reserve counts paths for the current record, unless it would then have too many.
func (l *widthLimit) reserve(paths map[string]bool) bool {
	maps.DeleteFunc(paths, func(path string, _ bool) bool { return l.added[path] })
	if len(l.added)+len(paths) > maxNewFields*l.factor {
		l.isExceeded = true
		return false
	}
	maps.Copy(l.added, paths)
	return true
}

func mayAddField(key string, v arrowtext.Value) bool {
	return v.Kind != arrowtext.Null && len(key) <= maxNameBytes && countDigits(key) < idDigits
}

// has reports whether the table's options depend on a column.
func (u Uses) has(name string) bool {
	return slices.Contains(u.Keys, name) || slices.Contains(u.Ordered, name)
}
