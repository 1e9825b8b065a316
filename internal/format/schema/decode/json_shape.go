package decode

import (
	"cmp"
	"slices"
	"strings"
	"unicode"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/format/tableschema"
)

const (
	maxShapeDepth = 16
	maxNameBytes  = 255

	// Upper estimates of what a field takes in a table's schema message, besides its name.
	columnSchemaBytes, fieldSchemaBytes = 208, 96
	// markSchemaBytes is what a field takes more in the version in which its struct gains it.
	markSchemaBytes = 144
	// maxSchemaBytes leaves space for the columns that do not come from the values.
	maxSchemaBytes = tableschema.MaxBytes - 8<<10

	// An object with this many fields gains more only from values that have one in sparseRatio of them.
	sparseColumns, sparseFields, sparseRatio = 256, 100, 8
	// This many keys that differ only in their digits are joined by more only in values that have half of them.
	sparseFamily = 8
	// A key with this many digits is an id, a date or an address.
	idDigits = 6
	// A new field is text if at least one in so many of its first values fits no other type.
	textRatio = 10
)

// reservedFields is, by the depth of a new field's parent, how many fields it must leave to those that lie less deep.
var reservedFields = [...]int{0, 200, 500, 800}

// shapeSurvey collects what the columns of a [Flexible] did not take, and decides how they grow. A nil one collects nothing.
type shapeSurvey struct {
	names NameRules
	full  []string
	uses  Uses
	// nonFinite is FlexibleOptions.NonFinite.
	nonFinite bool
	// freeFields and freeBytes are what is left of a schema's limits.
	freeFields, freeBytes int
	// No two fields may have the same path, as the key "a.b" and the key "b" within "a" would.
	oldPaths, newPaths map[string]bool
	// shapes has the new keys of a struct, and the misfits of any other node.
	shapes map[*jsonNode]*shape
	width  widthLimit
}

// shape is what the values at one path have in common. The first of them decides between scalar, object and array.
type shape struct {
	path    fieldPath
	first   byte // '{', '[', or '"' for any scalar
	scalars *arrowtext.Profile
	// usual has those of scalars that fit one type other than text.
	usual                *arrowtext.Profile
	usualCount, oddCount int
	// numbers has those that are numbers, also in quotes. It is nil if there is none.
	numbers *arrowtext.Profile
	element *shape
	// hasElements means that some array had one that is not null.
	hasElements bool
	keys        []string
	members     map[string]*shape
	// folded has the folded names of all fields, and families their number by [KeyPattern], old ones included.
	folded   map[string]bool
	families map[string]int
}

// fieldPath is the place of a field. The zero value stands for the row.
type fieldPath struct {
	text   string // the names joined by dots
	column string // the first of them
	depth  int    // 1 for a column
	// inList means that it is below the element of a list.
	inList bool
}

// elementName stands for the element of a list in a path, as in Iceberg.
const elementName = "element"

func (p fieldPath) child(name string) fieldPath {
	if p.depth == 0 {
		return fieldPath{text: name, column: name, depth: 1}
	}
	return fieldPath{text: p.text + "." + name, column: p.column, depth: p.depth + 1, inList: p.inList}
}

func (p fieldPath) element() fieldPath {
	path := p.child(elementName)
	path.inList = true
	return path
}

func newShapeSurvey(p *flexiblePlan, names NameRules, full []string) *shapeSurvey {
	return &shapeSurvey{
		names: names, full: full, shapes: map[*jsonNode]*shape{}, oldPaths: p.paths, newPaths: map[string]bool{},
		freeFields: maxFields - len(p.paths), freeBytes: maxSchemaBytes - p.schemaBytes, width: newWidthLimit(len(p.paths) == 0),
	}
}

func (s *shapeSurvey) endRecord() {
	if s != nil {
		s.width.endRecord()
	}
}

// observeMisfit notes a value, with its JSON text, that a node did not take. It reports whether the node may widen for it.
func (s *shapeSurvey) observeMisfit(n *jsonNode, v arrowtext.Value, text string) (widens bool) {
	switch {
	case s == nil:
	case n.kind == jsonUnknown:
		if s.shapes[n] == nil {
			s.shapes[n] = &shape{path: n.path}
		}
		if !isNested(v) || s.width.allowsValue(n.path, v) {
			s.add(s.shapes[n], v)
		}
	case n.widens && !isNested(v) && !hasLoneSurrogate(text):
		before := &arrowtext.Profile{Exact: true}
		if s.shapes[n] != nil {
			before = s.shapes[n].scalars
		}
		if with := s.withValue(before, v.AsNumber()); s.wider(n, &with) != nil {
			s.shapes[n] = &shape{path: n.path, scalars: &with}
			return true
		}
	}
	return false
}

// withValue returns a copy of a profile of scalars with one more.
func (s *shapeSurvey) withValue(p *arrowtext.Profile, v arrowtext.Value) arrowtext.Profile {
	if s.nonFinite {
		v = withNonFinite(v)
	}
	with := *p
	with.Add(v, 0)
	return with
}

// wider returns the type that a node needs for some values, or nil if only text holds them. Stored numbers and times never become
// text, because that would change what queries say about them.
func (s *shapeSurvey) wider(n *jsonNode, values *arrowtext.Profile) arrow.DataType {
	t := values.Wider(n.column.field.Type, !slices.Contains(s.full, n.path.column))
	if t.ID() == arrow.STRING {
		return nil
	}
	return t
}

// observeKeys notes the keys of an object that its struct lacks.
func (s *shapeSurvey) observeKeys(n *jsonNode, object string) {
	if s == nil {
		return
	}
	if s.shapes[n] == nil {
		s.shapes[n] = &shape{path: n.path}
		for name := range n.index {
			s.count(s.shapes[n], name)
		}
	}
	chosen := s.width.chooseKeys(n, object)
	s.addMembers(s.shapes[n], object, func(key string) bool {
		_, known := n.index[key]
		return chosen[key] || (!known && n.path.depth == 0 && s.uses.has(key))
	})
}

func isNested(v arrowtext.Value) bool {
	return v.Kind == arrowtext.JSON && (v.Text[0] == '{' || v.Text[0] == '[')
}

func (s *shapeSurvey) add(to *shape, v arrowtext.Value) {
	first := byte('"')
	if isNested(v) {
		first = v.Text[0]
	}
	if isNested(v) && slices.Contains(s.uses.Ordered, to.path.text) {
		return
	}
	if v.Kind == arrowtext.Null || (to.first != 0 && to.first != first) || (isNested(v) && to.path.depth >= maxShapeDepth) {
		return
	}
	switch first {
	case '{':
		s.addMembers(to, v.Text, nil)
		if len(to.keys) > 0 {
			to.first = first
		}
	case '[':
		s.addElements(to, v.Text)
	default:
		s.addScalar(to, v)
	}
}

// addScalar also sorts a value into the usual ones, which are numbers, times or booleans of one kind, and the odd ones.
func (s *shapeSurvey) addScalar(to *shape, v arrowtext.Value) {
	if to.scalars == nil {
		to.first = '"'
		to.scalars = &arrowtext.Profile{Exact: true}
		to.usual = &arrowtext.Profile{Exact: true}
	}
	*to.scalars = s.withValue(to.scalars, v)
	if with := s.withValue(to.usual, v); with.Type(jsonStyle).ID() != arrow.STRING {
		*to.usual = with
		to.usualCount++
	} else {
		to.oddCount++
	}
	if with := s.withValue(cmp.Or(to.numbers, &arrowtext.Profile{Exact: true}), v.AsNumber()); arrowtext.IsNumber(with.Type(jsonStyle)) {
		to.numbers = &with
	}
}

func (s *shapeSurvey) addElements(to *shape, text string) {
	in := jsonInput{text: text, at: 1}
	isEmpty := in.peek() == ']'
	if isEmpty && !to.path.inList {
		return
	}
	if to.element == nil {
		to.element = s.newField(to.path, elementName, false)
	}
	if to.element == nil {
		return
	}
	to.element.path.inList = true
	to.first = '['
	for !in.closes() {
		v := in.value()
		to.hasElements = to.hasElements || v.Kind != arrowtext.Null
		s.add(to.element, v)
	}
}

// addMembers adds the members of an object. If its struct exists, isNew picks them, and otherwise that is nil.
func (s *shapeSurvey) addMembers(to *shape, object string, isNew func(key string) bool) {
	var keys *keyCounts
	for in := (jsonInput{text: object, at: 1}); !in.closes(); {
		start := in.at
		key := in.value().Text
		keyText := in.text[start:in.at]
		v := in.value()
		if (isNew != nil && !isNew(key)) || v.Kind == arrowtext.Null || hasLoneSurrogate(keyText) {
			continue
		}
		if to.members[key] == nil && s.mayName(to, key) {
			if keys == nil {
				keys = countKeys(object)
			}
			if !to.isSparse(key, keys) {
				s.addKey(to, strings.Clone(key), isNew != nil)
			}
		}
		if member := to.members[key]; member != nil {
			s.add(member, v)
		}
	}
}

// mayName reports whether a key of an object can be the name of a field.
func (s *shapeSurvey) mayName(object *shape, key string) bool {
	if s.freeFields <= 0 || key == "" || len(key) > maxNameBytes || countDigits(key) >= idDigits || strings.ContainsFunc(key, unicode.IsControl) {
		return false
	}
	folded := s.names.Fold(key)
	isColumn := object.path.depth == 0
	return !object.folded[folded] && (!isColumn || folded != RestColumn) && s.names.Allows(key, isColumn)
}

func (s *shapeSurvey) addKey(object *shape, key string, objectExists bool) {
	member := s.newField(object.path, key, objectExists)
	if member == nil {
		return
	}
	if object.members == nil {
		object.members = map[string]*shape{}
	}
	object.keys = append(object.keys, key)
	object.members[key] = member
	s.count(object, key)
}

func (s *shapeSurvey) count(object *shape, name string) {
	if object.folded == nil {
		object.folded = map[string]bool{}
		object.families = map[string]int{}
	}
	object.folded[s.names.Fold(name)] = true
	object.families[KeyPattern(name)]++
}

// newField returns nil if the path is taken, or the limits allow no such field.
func (s *shapeSurvey) newField(parent fieldPath, name string, parentExists bool) *shape {
	path := parent.child(name)
	bytes := len(name) + fieldBytes(parent, parentExists)
	reserved := reservedFields[min(parent.depth, len(reservedFields)-1)]
	if s.freeFields <= reserved || s.freeBytes < bytes+reserved*fieldSchemaBytes || s.oldPaths[path.text] || s.newPaths[path.text] {
		return nil
	}
	s.freeFields--
	s.freeBytes -= bytes
	s.newPaths[path.text] = true
	return &shape{path: path}
}

func fieldBytes(parent fieldPath, isAdded bool) int {
	switch {
	case parent.depth == 0:
		return columnSchemaBytes
	case isAdded:
		return fieldSchemaBytes + markSchemaBytes
	}
	return fieldSchemaBytes
}

// keyCounts counts the keys of one object.
type keyCounts struct {
	all      int
	families map[string]int
}

func countKeys(object string) *keyCounts {
	counts := &keyCounts{families: map[string]int{}}
	for in := (jsonInput{text: object, at: 1}); !in.closes(); in.value() {
		counts.all++
		if key := in.value().Text; countDigits(key) > 0 {
			counts.families[KeyPattern(key)]++
		}
	}
	return counts
}

// isSparse reports whether an object with a new key has so few of the fields that its keys are likely to be ids.
func (sh *shape) isSparse(key string, object *keyCounts) bool {
	limit := sparseFields
	if sh.path.depth == 0 {
		limit = sparseColumns
	}
	if len(sh.folded) >= limit && object.all*sparseRatio < len(sh.folded) {
		return true
	}
	family := KeyPattern(key)
	return sh.families[family] >= sparseFamily && object.families[family]*2 < sh.families[family]
}

func isDigit(r rune) bool { return r >= '0' && r <= '9' }

func countDigits(key string) (digits int) {
	for _, r := range key {
		if isDigit(r) {
			digits++
		}
	}
	return digits
}

// KeyPattern returns a key with * for each of its numbers, or only * for one that is an id as a whole.
func KeyPattern(key string) string {
	switch digits := countDigits(key); {
	case digits == 0:
		return key
	case digits >= idDigits:
		return "*"
	}
	var pattern strings.Builder
	inNumber := false
	for _, r := range key {
		if !isDigit(r) {
			pattern.WriteRune(r)
		} else if !inNumber {
			pattern.WriteByte('*')
		}
		inNumber = isDigit(r)
	}
	return pattern.String()
}

// scalarType ignores odd values if they are few, or if the column is ordered. A key holds them all, since their records would fail.
// Numbers in quotes count for a column of numbers, and make an ordered column one.
func (sh *shape) scalarType(uses Uses) arrow.DataType {
	values := sh.scalars
	ignoresOdd := sh.oddCount*textRatio < sh.usualCount+sh.oddCount && !slices.Contains(uses.Keys, sh.path.text)
	isOrdered := slices.Contains(uses.Ordered, sh.path.text)
	ignoresOdd = ignoresOdd || (sh.usualCount > 0 && isOrdered)
	if ignoresOdd && values.Type(jsonStyle).ID() == arrow.STRING {
		values = sh.usual
	}
	t := values.Type(jsonStyle)
	if sh.numbers != nil && (arrowtext.IsNumber(t) || (isOrdered && t.ID() == arrow.STRING)) {
		values = sh.numbers
		t = values.Type(jsonStyle)
	}
	if t.ID() == arrow.UINT64 { // which would have to change for a negative number
		return values.Wider(arrow.PrimitiveTypes.Int64, false)
	}
	return t
}

// dataType returns the type of a shape's values, or null if they say nothing about it.
func (sh *shape) dataType(uses Uses) arrow.DataType {
	switch sh.first {
	case '"':
		return sh.scalarType(uses)
	case '[':
		// Within another list, a list is worth a field before its elements have a type: the rest would need all of the outer one.
		if element := sh.element.dataType(uses); element.ID() != arrow.NULL || (sh.path.inList && !sh.hasElements) {
			return arrow.ListOf(element)
		}
	case '{':
		if fields := sh.fields(uses); len(fields) > 0 {
			return arrow.StructOf(fields...)
		}
	}
	return arrow.Null
}

func (sh *shape) fields(uses Uses) (fields []arrow.Field) {
	for _, key := range sh.keys {
		if t := sh.members[key].dataType(uses); t.ID() != arrow.NULL {
			fields = append(fields, nullable(key, t, arrow.Metadata{}))
		}
	}
	return fields
}

// grownColumns returns the columns that take what was observed. If they differ from those of root, root's rows are spoilt.
func (s *shapeSurvey) grownColumns(root *jsonNode) (columns []arrow.Field, grown bool) {
	if s == nil || len(s.shapes) == 0 {
		return nil, false
	}
	t, grown := s.grownType(root)
	return arrowcast.Children(t), grown
}

// grownType returns the type that a node needs, and whether it has to be read again.
func (s *shapeSurvey) grownType(n *jsonNode) (t arrow.DataType, grown bool) {
	t = n.column.field.Type
	observed := s.shapes[n]
	switch {
	case observed != nil && n.kind == jsonUnknown:
		t = observed.dataType(s.uses)
		return t, t.ID() != arrow.NULL
	case observed != nil && n.kind != jsonStruct:
		addValues(observed.scalars, n.column)
		return cmp.Or(s.wider(n, observed.scalars), t), true
	}
	var children []arrow.Field
	for _, child := range n.children {
		f := child.column.field
		var childGrown bool
		f.Type, childGrown = s.grownType(child)
		grown = grown || childGrown
		children = append(children, f)
	}
	if observed != nil {
		for _, f := range observed.fields(s.uses) {
			if !n.inferred {
				f = arrowcast.WithInferred(f, true)
			}
			children = append(children, f)
			grown = true
		}
	}
	if !grown {
		return t, false
	}
	return arrowcast.WithChildren(t, children), true
}

// addValues moves the values that a column has taken to a profile, because its new type must hold them too.
func addValues(profile *arrowtext.Profile, c *column) {
	values := array.MakeFromData(c.finish())
	kind := arrowtext.String
	if arrowtext.IsNumber(values.DataType()) {
		kind = arrowtext.JSON
	}
	for i := range values.Len() {
		if values.IsValid(i) {
			profile.Add(arrowtext.Value{Text: string(arrowtext.AppendText(nil, values, i)), Kind: kind}, 0)
		}
	}
}
