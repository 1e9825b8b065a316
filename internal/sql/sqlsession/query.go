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
	"github.com/tidemark-io/tidemark/internal/format/sqllex"
	"github.com/tidemark-io/tidemark/internal/service/sqlpool"
	"github.com/tidemark-io/tidemark/internal/sql/sqlserver"
)

// startQuery runs a query up to its first rows. The caller closes them.
func (c *Session) startQuery(st *statement, values []pgtypes.Value) (*rows, error) {
	if st.LockingQueries != nil && c.tx.kind != untilSync {
		return nil, errRowLocks
	}
	r := &rows{call: c.newCall(), memory: Reservation{Budget: c.o.ResultMemory}}
	if err := c.work(r.call, func() error { return c.checkRead(r, c.answer(r, st, values)) }); err != nil {
		err = cmp.Or(context.Cause(r.call.ctx), err)
		r.close()
		return nil, err
	}
	return r, nil
}

func (c *Session) answer(r *rows, st *statement, values []pgtypes.Value) error {
	if err := c.beginRead(r, st.Tokens); err != nil {
		return err
	}
	if batch, err := c.ownResult(st.Tokens); batch != nil || err != nil {
		if err != nil {
			return err
		}
		r.hold(batch)
		if st.Tokens.At(3).Is("setval") {
			c.warn("01000", "setval has no effect, since the server keeps no sequences")
		}
		changes, err := settingChanges(st.Tokens, values)
		return cmp.Or(err, c.changeAll(changes))
	}
	if q, err := parseCancellation(st.Tokens); err != nil {
		return err
	} else if q != nil {
		return c.cancelOthers(r, q, st, values)
	}
	changes, err := settingChanges(st.Tokens, values)
	if err != nil {
		return err
	}
	err = c.run(r, st, values)
	// A value without a type is tried as text, which saves a request to a worker, but is ambiguous in places such as $1 + 1.
	if err != nil && st.hasUntypedParameters() && strings.HasPrefix(sqlpool.SQLState(err), "42") {
		if _, describeErr := c.describeIn(r.call.ctx, st); describeErr == nil {
			err = c.run(r, st, values)
		}
	}
	if err != nil {
		return err
	}
	return c.changeAll(changes)
}

func (c *Session) changeAll(changes []settingChange) error {
	for _, each := range changes {
		if err := c.change(each.name, each.value, each.isLocal); err != nil {
			return err
		}
	}
	return nil
}

// run gives r the result of a query that reads tables or needs a worker, up to its first rows.
func (c *Session) run(r *rows, st *statement, values []pgtypes.Value) error {
	result, err := c.o.SQL.Run(r.call.ctx, st.Statement, &binding{session: c, statement: st, values: values, rows: r, at: r.at}, sqlserver.ReadOnly)
	if err != nil {
		return err
	}
	if result.Stream != nil {
		return r.start(result.Stream)
	}
	r.hold(result.Rows)
	r.schema = result.Schema
	return nil
}

// describeQuery returns the columns of a query, and sets the types of the parameters that have none.
func (c *Session) describeQuery(ctx context.Context, st *statement) (*arrow.Schema, error) {
	batch, err := c.ownResult(st.Tokens)
	if err != nil {
		return nil, err
	}
	if batch != nil {
		return batch.Schema(), nil
	}
	if q, err := parseCancellation(st.Tokens); err != nil {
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
	request, err := c.request(ctx, st.Tokens, describedParameters(st.parameters), nil)
	if err != nil {
		return nil, err
	}
	d, err := c.o.SQL.DescribeInWorker(ctx, request)
	if err != nil {
		return nil, err
	}
	for _, use := range d.Parameters.Fields() {
		number, err := strconv.Atoi(use.Name)
		if err != nil || number < 1 || number > len(st.parameters) {
			return nil, Errorf("42601", "parameters are written $1, $2 and so on")
		}
		n := number - 1
		if st.parameters[n] == 0 || isText(st.parameters[n]) { // text is also what is left if a place tells nothing
			st.parameters[n] = pgtypes.Of(use).OID
		}
	}
	return d.Result, nil
}

// ownResult returns the result of SHOW for a setting, and of the queries of dumps and of connection pools. It is nil for others.
func (c *Session) ownResult(t tokens) (arrow.RecordBatch, error) {
	if batch := dumpResult(t); batch != nil {
		return batch, nil
	}
	if len(t) == 4 && t.Begins("select", "pg_advisory_unlock_all", "(", ")") { // there are no such locks
		return textBatch([]string{t[1].Value()}, []string{""}), nil
	}
	if len(t) == 2 && t.Begins("select") && t[1].Kind == sqllex.Number {
		n, err := strconv.ParseInt(t[1].Text, 10, 32)
		if err != nil {
			return nil, nil
		}
		b := array.NewInt32Builder(memory.DefaultAllocator)
		b.Append(int32(n))
		schema := arrow.NewSchema([]arrow.Field{{Name: "?column?", Type: b.Type()}}, nil)
		return array.NewRecordBatch(schema, []arrow.Array{b.NewArray()}, 1), nil
	}
	if !t.Take("show") {
		return nil, nil
	}
	values := c.settings.values
	if len(t) == 1 && t[0].Is("all") {
		var cells []string
		for _, name := range slices.Sorted(maps.Keys(values)) {
			cells = append(cells, name, values[name])
		}
		return textBatch([]string{"name", "setting"}, cells), nil
	}
	name := settingName(&t)
	if value, ok := values[name]; ok {
		return textBatch([]string{cmp.Or(knownSettings[name].reportedAs, name)}, []string{value}), t.End()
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
		if !rest.Take("set_config", "(") {
			continue
		}
		var arguments []string
		for _, separator := range []string{",", ",", ")"} {
			argument := rest.Next()
			_, cast := castAt(rest)
			rest = rest[cast:]
			isConstant := argument.Kind == sqllex.String || argument.Is("true") || argument.Is("false")
			if argument.Kind == sqllex.Parameter && rest.Take(separator) {
				arguments = append(arguments, values[argument.Number()].Text)
			} else if isConstant && rest.Take(separator) {
				arguments = append(arguments, argument.Value())
			}
		}
		isConditional := slices.ContainsFunc(t, func(t token) bool { return t.Is("from") || t.Is("where") || t.Is("case") })
		if len(arguments) != 3 || isConditional {
			return nil, Errorf("0A000", "set_config takes only constants, in a SELECT without FROM")
		}
		isLocal := arguments[2] == "t" || isOn.MatchString(strings.ToLower(arguments[2]))
		changes = append(changes, settingChange{name: arguments[0], value: arguments[1], isLocal: isLocal})
	}
	return changes, nil
}
