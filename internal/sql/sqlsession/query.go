package sqlsession

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemark-io/tidemark/internal/format/postgres/pgtypes"
	"github.com/tidemark-io/tidemark/internal/sql/sqlserver"
)

// startQuery runs a query up to its first rows. The caller closes them.
func (c *session) startQuery(st *statement, values []pgtypes.Value) (*rows, error) {
	if st.locksRows && c.tx.kind != untilSync {
		return nil, errRowLocks
	}
	r := &rows{call: c.newCall(), memory: reservation{budget: c.server.o.Memory.Results}}
	if err := c.work(r.call, func() error { return c.answer(r, st, values) }); err != nil {
		err = cmp.Or(context.Cause(r.call.ctx), err)
		r.close()
		return nil, err
	}
	return r, nil
}

func (c *session) answer(r *rows, st *statement, values []pgtypes.Value) error {
	if err := c.noteReads(r.call.ctx, st.tokens); err != nil {
		return err
	}
	if batch, err := c.ownResult(st.tokens); batch != nil || err != nil {
		if err != nil {
			return err
		}
		r.hold(batch)
		if st.tokens.at(3).is("setval") {
			c.warn("01000", "setval has no effect, since the server keeps no sequences")
		}
		changes, err := settingChanges(st.tokens, values)
		return cmp.Or(err, c.changeAll(changes))
	}
	if q, err := parseCancellation(st.tokens); err != nil {
		return err
	} else if q != nil {
		return c.cancelOthers(r, q, st, values)
	}
	if isAnswered, err := c.startSelection(r, st, values); isAnswered || err != nil {
		return err
	}
	changes, err := settingChanges(st.tokens, values)
	if err != nil {
		return err
	}
	for i, v := range values {
		if st.parameters[i] == 0 && v.HasOffset() {
			if _, err := c.describeIn(r.call.ctx, st); err != nil {
				return err
			}
		}
	}
	err = c.startInWorker(r, st.tokens, st.parameters, values, nil)
	// A value without a type is tried as text, which saves a request to a worker, but is ambiguous in places such as $1 + 1.
	if err != nil && st.hasUntypedParameters() && strings.HasPrefix(err.Error(), "Binder Error") {
		if _, describeErr := c.describeIn(r.call.ctx, st); describeErr == nil {
			err = c.startInWorker(r, st.tokens, st.parameters, values, nil)
		}
	}
	if err != nil {
		return err
	}
	return c.changeAll(changes)
}

func (c *session) changeAll(changes []settingChange) error {
	for _, each := range changes {
		if err := c.change(each.name, each.value, each.isLocal); err != nil {
			return err
		}
	}
	return nil
}

func (c *session) startInWorker(r *rows, t tokens, types []uint32, values []pgtypes.Value, together *sqlserver.Batch) error {
	parameters, err := boundParameters(t, types, values)
	if err != nil {
		return err
	}
	request, err := c.request(r.call.ctx, t, parameters)
	if err != nil {
		return err
	}
	return r.start(func(ctx context.Context, out sqlserver.Output) error {
		return c.server.o.SQL.RunInWorker(ctx, request, together, out)
	})
}

// describeQuery returns the columns of a query, and sets the types of the parameters that have none.
func (c *session) describeQuery(ctx context.Context, st *statement) (*arrow.Schema, error) {
	batch, err := c.ownResult(st.tokens)
	if err != nil {
		return nil, err
	}
	if batch != nil {
		return batch.Schema(), nil
	}
	if q, err := parseCancellation(st.tokens); err != nil {
		return nil, err
	} else if q != nil {
		return c.describeCancellation(ctx, q, st)
	}
	st.lookup = nil // its columns may be out of date
	s, err := c.selectionOf(ctx, st, nil)
	if err != nil {
		return nil, err
	}
	if s != nil && (!s.IsOrdered() || s.IsByKeyOrder() || !st.hasUntypedParameters()) { // a worker may infer other types
		s.inferTypes(st.parameters)
		return s.Result(), nil
	}
	request, err := c.request(ctx, st.tokens, describedParameters(st.parameters))
	if err != nil {
		return nil, err
	}
	d, err := c.server.o.SQL.DescribeInWorker(ctx, request)
	if err != nil {
		return nil, err
	}
	for _, use := range d.Parameters.Fields() {
		number, err := strconv.Atoi(use.Name)
		if err != nil || number < 1 || number > len(st.parameters) {
			return nil, errorf("42601", "parameters are written $1, $2 and so on")
		}
		n := number - 1
		if st.parameters[n] == 0 || isText(st.parameters[n]) { // text is also what is left if a place tells nothing
			st.parameters[n] = pgtypes.Of(use).OID
		}
	}
	return d.Result, nil
}

// ownResult returns that of SHOW for a setting, and of the queries of dumps and of connection pools. It is nil for others.
func (c *session) ownResult(t tokens) (arrow.RecordBatch, error) {
	if batch := dumpResult(t); batch != nil {
		return batch, nil
	}
	if len(t) == 4 && t.begins("select", "pg_advisory_unlock_all", "(", ")") { // there are no such locks
		return textBatch([]string{t[1].value()}, []string{""}), nil
	}
	if len(t) == 2 && t.begins("select") && t[1].kind == numberToken {
		n, err := strconv.ParseInt(t[1].text, 10, 32)
		if err != nil {
			return nil, nil
		}
		b := array.NewInt32Builder(memory.DefaultAllocator)
		b.Append(int32(n))
		schema := arrow.NewSchema([]arrow.Field{{Name: "?column?", Type: b.Type()}}, nil)
		return array.NewRecordBatch(schema, []arrow.Array{b.NewArray()}, 1), nil
	}
	if !t.take("show") {
		return nil, nil
	}
	values := c.settings.values
	if len(t) == 1 && t[0].is("all") {
		var cells []string
		for _, name := range slices.Sorted(maps.Keys(values)) {
			cells = append(cells, name, values[name])
		}
		return textBatch([]string{"name", "setting"}, cells), nil
	}
	name := settingName(&t)
	if value, ok := values[name]; ok {
		return textBatch([]string{cmp.Or(knownSettings[name].reportedAs, name)}, []string{value}), t.end()
	}
	if len(t) > 0 || slices.Contains([]string{"tables", "databases", "schemas"}, name) { // as DuckDB has them
		return nil, nil
	}
	return nil, unknownSetting(name)
}

// textBatch takes its cells row by row.
func textBatch(names, cells []string) arrow.RecordBatch {
	fields := make([]arrow.Field, len(names))
	for i, name := range names {
		fields[i] = arrow.Field{Name: name, Type: arrow.BinaryTypes.String}
	}
	b := array.NewRecordBuilder(memory.DefaultAllocator, arrow.NewSchema(fields, nil))
	for i, cell := range cells {
		b.Field(i % len(names)).(*array.StringBuilder).Append(cell)
	}
	return b.NewRecordBatch()
}

type settingChange struct {
	name, value string
	isLocal     bool
}

// settingChanges returns the calls of set_config in a query. In a worker that function only returns its value.
func settingChanges(t tokens, values []pgtypes.Value) (changes []settingChange, _ error) {
	for i := range t {
		rest := t[i:]
		if !rest.take("set_config", "(") {
			continue
		}
		var arguments []string
		for _, separator := range []string{",", ",", ")"} {
			argument := rest.next()
			_, cast := castAt(rest)
			rest = rest[cast:]
			isConstant := argument.kind == stringToken || argument.is("true") || argument.is("false")
			if argument.kind == parameterToken && rest.take(separator) {
				arguments = append(arguments, values[argument.number()].Text)
			} else if isConstant && rest.take(separator) {
				arguments = append(arguments, argument.value())
			}
		}
		isConditional := slices.ContainsFunc(t, func(t token) bool { return t.is("from") || t.is("where") || t.is("case") })
		if len(arguments) != 3 || isConditional {
			return nil, errorf("0A000", "set_config takes only constants, in a SELECT without FROM")
		}
		isLocal := arguments[2] == "t" || isOn.MatchString(strings.ToLower(arguments[2]))
		changes = append(changes, settingChange{name: arguments[0], value: arguments[1], isLocal: isLocal})
	}
	return changes, nil
}
