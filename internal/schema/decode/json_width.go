package decode

import (
	"maps"
	"slices"

	"github.com/tidemark-io/tidemark/internal/arrow/arrowtext"
)

const (
	// One record adds at most maxNewKeys fields to an object that has some, and maxNewFields at all depths together.
	maxNewKeys, maxNewFields = 200, 600
	// maxWidthFactor is how many times those limits can grow, which is about all that a table takes.
	maxWidthFactor = 5
)

// widthLimit keeps a single record from using up the fields of a table. A record beyond the limits adds none of its keys instead of
// the first ones, because it may be decoded several times and would add more each time. Each such record raises the limits for
// the later ones of the call, since a topic's records may really be that wide.
type widthLimit struct {
	factor int
	// added has the paths that the current record may add, and isExceeded says that it had more.
	added      map[string]bool
	isExceeded bool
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
	}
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
