package integration

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"

	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// The first letter of a field's name says what it holds: a number, a timestamp, text, a struct or a list of structs.
const modelKinds = "nntsul"

// widerTypes has the changes that the model makes. The first type of each kind is the type of a new field.
var (
	firstTypes = map[byte]string{'n': "int8", 't': "timestamp(s)", 's': "null"}
	widerTypes = map[string][]string{
		"int8": {"int32", "float16", "decimal(5,2)"}, "int32": {"int64", "float64", "decimal(12,1)"}, "int64": {"decimal(40,3)"},
		"float16": {"float32"}, "float32": {"float64"}, "decimal(5,2)": {"decimal(12,4)"}, "decimal(12,4)": {"decimal(40,6)"},
		"timestamp(s)": {"timestamp(ms)", "timestamp(ns)"}, "timestamp(ms)": {"timestamp(us)"},
		"null": {"string"}, "string": {"large_string"},
	}
)

// modelField is a column, a nested field, or the root, whose children are the columns other than the key.
type modelField struct {
	id       int
	name     string
	leaf     string // the type, unless it has children
	required bool
	children []*modelField
}

// A modelRow maps field ids to an int, a modelRow or a []modelRow.
type modelRow map[int]any

func (f *modelField) clone() *modelField {
	c := *f
	c.children = nil
	for _, child := range f.children {
		c.children = append(c.children, child.clone())
	}
	return &c
}

func (f *modelField) childrenText() string {
	var parts []string
	for _, c := range f.children {
		parts = append(parts, c.name+" "+c.typeText())
	}
	return strings.Join(parts, ", ")
}

func (f *modelField) typeText() string {
	text := cmp.Or(f.leaf, "struct<"+f.childrenText()+">")
	if f.name[0] == 'l' {
		text = "list<" + text + ">"
	}
	if f.required {
		text += " not null"
	}
	return text
}

func (f *modelField) schemaText() string { return "k int64, " + f.childrenText() }

func (f *modelField) child(name string) *modelField {
	if at := slices.IndexFunc(f.children, func(c *modelField) bool { return c.name == name }); at >= 0 {
		return f.children[at]
	}
	return nil
}

// matchNames returns input f with the ids that its names have in table, or nil if it does not match.
func (f *modelField) matchNames(table *modelField, partial bool) *modelField {
	matched := &modelField{id: table.id, name: f.name, leaf: f.leaf}
	if table.leaf == "null" && f.leaf != "null" {
		return nil
	}
	for _, c := range f.children {
		target := table.child(c.name)
		if target == nil || c.matchNames(target, false) == nil {
			return nil
		}
		matched.children = append(matched.children, c.matchNames(target, false))
	}
	if !partial && slices.ContainsFunc(table.children, func(c *modelField) bool { return c.required && f.child(c.name) == nil }) {
		return nil
	}
	return matched
}

// survivesIn reports whether table still has every field of f that can hold a value.
func (f *modelField) survivesIn(table *modelField) bool {
	return !slices.ContainsFunc(f.children, func(c *modelField) bool {
		at := slices.IndexFunc(table.children, func(t *modelField) bool { return t.id == c.id })
		return c.leaf != "null" && (at < 0 || !c.survivesIn(table.children[at]))
	})
}

func (f *modelField) randomRow(r *rand.Rand) modelRow {
	row := modelRow{}
	for _, c := range f.children {
		switch {
		case c.leaf == "null":
			row[c.id] = nil
		case c.leaf != "":
			row[c.id] = r.IntN(200) - 100
		case c.name[0] == 'l':
			row[c.id] = []modelRow{c.randomRow(r), c.randomRow(r)}
		default:
			row[c.id] = c.randomRow(r)
		}
	}
	return row
}

// render returns a value as JSON would decode it. As input, numbers have the unit and spelling of their type.
func (f *modelField) render(value any, input bool) any {
	switch v := value.(type) {
	case []modelRow:
		return []any{f.render(v[0], input), f.render(v[1], input)}
	case modelRow:
		object := map[string]any{}
		for _, c := range f.children {
			object[c.name] = c.render(v[c.id], input)
		}
		return object
	case int:
		if input && f.name[0] == 't' {
			return v * map[string]int{"timestamp(s)": 1, "timestamp(ms)": 1e3, "timestamp(us)": 1e6, "timestamp(ns)": 1e9}[f.leaf]
		}
		if input && (f.name[0] == 's' || strings.HasPrefix(f.leaf, "decimal")) {
			return strconv.Itoa(v)
		}
		return float64(v)
	}
	return nil
}

// decodeValue is the counterpart of render for what the server returns.
func decodeValue(t *testing.T, column arrow.Array, i int) any {
	if column.DataType().ID() == arrow.NULL || column.IsNull(i) {
		return nil
	}
	switch a := column.(type) {
	case *array.Struct:
		object := map[string]any{}
		for c, f := range a.DataType().(*arrow.StructType).Fields() {
			object[f.Name] = decodeValue(t, a.Field(c), i)
		}
		return object
	case *array.List:
		var items []any
		for at, end := a.ValueOffsets(i); at < end; at++ {
			items = append(items, decodeValue(t, a.ListValues(), int(at)))
		}
		return items
	case *array.Timestamp:
		return float64(int64(a.Value(i))*int64(a.DataType().(*arrow.TimestampType).Unit.Multiplier())) / 1e9
	}
	number, err := strconv.ParseFloat(column.ValueStr(i), 64)
	require.NoError(t, err)
	return number
}

// liveWriter keeps one call open, and sends rows of the schema that it started with.
type liveWriter struct {
	input   *modelField // with the ids that its values are stored under
	byName  bool        // a plain DoPut, which matches its input again after a schema change
	version int
	write   func(arrow.RecordBatch) error
}

type schemaModel struct {
	t        *testing.T
	r        *rand.Rand
	nodes    []*tableFixture
	keyed    bool
	root     *modelField
	lastID   int
	version  int
	rows     map[int]modelRow
	writers  [4]*liveWriter
	follower *tableclient.Reader

	stored, refused int
}

func (m *schemaModel) node() *tableFixture { return m.nodes[m.r.IntN(len(m.nodes))] }

// freeName returns one of few names, so that they are often used again; "" if the parent has that one.
func (m *schemaModel) freeName(parent *modelField, kind byte) string {
	if name := fmt.Sprintf("%c%d", kind, m.r.IntN(2)); parent.child(name) == nil {
		return name
	}
	return ""
}

func (m *schemaModel) addField(parent *modelField, name string, depth int) *modelField {
	m.lastID++
	f := &modelField{id: m.lastID, name: name, leaf: firstTypes[name[0]]}
	if f.leaf == "" {
		m.addField(f, "n0", depth+1)
		m.addRandomField(f, depth+1)
	}
	parent.children = append(parent.children, f)
	return f
}

func (m *schemaModel) addRandomField(parent *modelField, depth int) *modelField {
	kind := modelKinds[m.r.IntN(len(modelKinds))]
	if name := m.freeName(parent, kind); name != "" && (depth < 2 || firstTypes[kind] != "") {
		return m.addField(parent, name, depth)
	}
	return nil
}

// alter makes a random change at a random depth.
func (m *schemaModel) alter() {
	parent, prefix, depth := m.root, "", 0
	f := parent.children[m.r.IntN(len(parent.children))]
	for f.leaf == "" && m.r.IntN(4) > 0 {
		parent, prefix, depth = f, prefix+f.name+".", depth+1
		f = parent.children[m.r.IntN(len(parent.children))]
	}
	var change protocol.Alteration
	added := func(f *modelField) {
		if parent == m.root {
			change.Add = columnsOf(f.name + " " + f.typeText())
			return
		}
		m.r.Shuffle(len(parent.children), func(i, j int) { parent.children[i], parent.children[j] = parent.children[j], parent.children[i] })
		change.Widen = columnsOf(strings.TrimSuffix(prefix, ".") + " " + parent.typeText())
	}
	switch choice := m.r.IntN(8); {
	case choice < 2 && len(parent.children) > 1:
		change.Drop = []string{prefix + f.name}
		parent.children = slices.DeleteFunc(parent.children, func(c *modelField) bool { return c == f })
		if choice == 0 {
			added(m.addField(parent, f.name, depth))
		}
	case choice == 2:
		name := fmt.Sprintf("%c%d", f.name[0], '1'-f.name[1])
		change.Rename = map[string]string{prefix + f.name: name}
		if other := parent.child(name); other != nil {
			change.Rename[prefix+name], other.name = f.name, f.name
		}
		f.name = name
	case choice == 3 && f.required:
		f.required = false
		change.Widen = columnsOf(prefix + f.name + " " + f.typeText())
	case choice < 7 && widerTypes[f.leaf] != nil:
		f.leaf = widerTypes[f.leaf][m.r.IntN(len(widerTypes[f.leaf]))]
		change.Widen = columnsOf(prefix + f.name + " " + f.typeText())
	default:
		f = m.addRandomField(parent, depth)
		if f == nil {
			return
		}
		added(f)
	}
	m.version++
	table, err := m.node().AlterTable(m.nodes[0].ctx, "t", change)
	require.NoError(m.t, err, "to %s", m.root.schemaText())
	require.Len(m.t, table.Schemas, m.version+1)
}

func (m *schemaModel) openWriter(byName bool) *liveWriter {
	f, w := m.node(), &liveWriter{input: m.root.clone(), byName: byName, version: m.version}
	if byName {
		w.write = f.openPut()
		return w
	}
	writer := f.writer(tableclient.WriterOptions{})
	w.write = func(rows arrow.RecordBatch) error { return cmp.Or(writer.Write(rows), writer.Flush()) }
	return w
}

// write sends a row through one of the open writers. If it is acknowledged, the follower and a lookup must show it.
func (m *schemaModel) write(step int) {
	slot := m.r.IntN(len(m.writers))
	if m.writers[slot] == nil || m.r.IntN(8) == 0 {
		m.writers[slot] = m.openWriter(slot%2 == 0)
	}
	w, key := m.writers[slot], step
	if m.keyed {
		key = m.r.IntN(12)
	}
	if matched := w.input.matchNames(m.root, m.keyed); w.byName && w.version != m.version && matched != nil {
		w.input = matched
	}
	w.version = m.version
	row, values := w.input.randomRow(m.r), []any{key}
	for _, c := range w.input.children {
		values = append(values, c.render(row[c.id], true))
	}
	text, err := json.Marshal(values)
	require.NoError(m.t, err)
	err = w.write(m.nodes[0].rows(strings.ReplaceAll(w.input.schemaText(), " not null", ""), string(text)))
	if !w.input.survivesIn(m.root) {
		requireStatus(m.t, err, codes.Aborted, "was dropped")
		m.writers[slot] = nil
		m.refused++
		return
	}
	require.NoError(m.t, err)
	m.stored++
	var want []any
	if old := m.rows[key]; old != nil {
		want = append(want, m.expect(key))
		maps.Copy(old, row)
	} else {
		m.rows[key] = row
	}
	want = append(want, m.expect(key))
	var followed []any
	for len(followed) < len(want) {
		require.True(m.t, m.follower.Next(), m.follower.Err())
		followed = append(followed, m.decode(m.follower.RecordBatch())...)
	}
	require.Equal(m.t, want, followed)
}

func (m *schemaModel) expect(key int) any {
	object := m.root.render(m.rows[key], false).(map[string]any)
	object["k"] = float64(key)
	return object
}

// decode checks that rows have the current types, and returns their values.
func (m *schemaModel) decode(rows arrow.RecordBatch) (decoded []any) {
	fields := columnsOf(m.root.schemaText()).Fields()
	for c, f := range fields {
		require.True(m.t, arrow.TypeEqual(f.Type, rows.Column(c).DataType()), "%s is %s", f, rows.Column(c).DataType())
	}
	for i := range int(rows.NumRows()) {
		object := map[string]any{}
		for c := range fields {
			object[rows.ColumnName(c)] = decodeValue(m.t, rows.Column(c), i)
		}
		decoded = append(decoded, object)
	}
	return decoded
}

// checkAll compares a scan, and a lookup of every key, with the model.
func (m *schemaModel) checkAll() {
	var want, scanned []any
	var keys bytes.Buffer
	for key := range m.rows {
		want = append(want, m.expect(key))
		fmt.Fprintf(&keys, "[%d]", key)
	}
	f := m.node()
	r := f.reader(tableclient.ReadOptions{})
	for r.Next() {
		scanned = append(scanned, m.decode(r.RecordBatch())...)
	}
	require.NoError(m.t, r.Err())
	require.ElementsMatch(m.t, want, scanned)
	if m.keyed {
		found, err := f.Lookup(f.ctx, "t", f.rows("k int64", keys.String()))
		require.NoError(m.t, err)
		require.ElementsMatch(m.t, want, m.decode(found))
	}
}

func runSchemaModel(t *testing.T, nodes []*tableFixture, seed uint64, keyed bool) {
	m := &schemaModel{t: t, r: rand.New(rand.NewPCG(seed, 0)), nodes: nodes, keyed: keyed, root: &modelField{}, rows: map[int]modelRow{}}
	for _, name := range []string{"n0", "t0", "s0", "u0", "l0"} {
		m.addField(m.root, name, 0)
	}
	m.root.child("n0").required, m.root.child("u0").child("n0").required = true, true
	options := protocol.Options{Buckets: 3}
	if keyed {
		options.PrimaryKey = []string{"k"}
	}
	nodes[0].create(m.root.schemaText(), options)
	m.follower = m.node().reader(tableclient.ReadOptions{Follow: true, FollowSchema: true, Changes: keyed})
	steps := sweep.Count(48, 120)
	for step := range steps {
		if step > 0 && m.r.IntN(5) < 2 {
			m.alter()
		} else {
			m.write(step)
		}
		if step == steps/2 && len(nodes) == 1 {
			nodes[0].restart()
			m.writers[0], m.writers[2] = nil, nil // a plain DoPut does not reconnect
		}
		if step%4 == 3 {
			m.checkAll()
		}
	}
	require.Positive(t, m.stored)
	require.Positive(t, m.refused)
}

func TestTable_RandomSchemaChangesAmongLiveWritersFollowersAndLookups(t *testing.T) {
	t.Parallel()
	for seed := range sweep.Seeds(t, sweep.Count(2, 6)) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) { runSchemaModel(t, []*tableFixture{startTables(t)}, seed, seed%2 == 0) })
	}
}

func TestTable_RandomSchemaChangesThroughAnyNodeOfACluster(t *testing.T) {
	t.Parallel()
	nodes := startTableCluster(t)
	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Minute) // 240 steps outlast the tableFixture's deadline on a slow machine
	defer cancel()
	for _, n := range nodes {
		n.ctx = ctx
	}
	for seed := range sweep.Seeds(t, 2) {
		runSchemaModel(t, nodes, 100+seed, seed%2 == 0)
		require.NoError(t, nodes[0].DropTable(nodes[0].ctx, "t"))
	}
}
