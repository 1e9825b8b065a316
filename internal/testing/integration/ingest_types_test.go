package integration

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/internal/testing/simulation"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func TestIngest_ASumWidensForFractionsAndRefusesWhatItCannotAdd(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.produce(0, `{"k":"ana","n":10}`)
		r.create(protocol.IngestionSpec{Options: protocol.Options{PrimaryKey: []string{"k"}, Aggregates: map[string]string{"n": "sum"}}})
		r.caughtUp()
		r.produce(0, `{"k":"ana","n":12.5}`, `{"k":"ana","n":"-"}`, `{"k":"ana","n":19.25}`, `{"k":"ana","n":5}`)
		require.EqualValues(t, 1, r.caughtUp().Errors)
		r.CutPower(nodetest.Cut{})
		r.start()
		r.caughtUp()
		require.Equal(t, []string{`{"k":"ana","n":46.75}`}, r.jsonRows())
	})
}

func TestIngest_AVersionWidensAndStillComparesWithStoredRows(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.produce(0, `{"k":1,"v":10}`, `{"k":2,"v":10}`)
		r.create(protocol.IngestionSpec{Options: protocol.Options{PrimaryKey: []string{"k"}, VersionColumn: "v"}})
		r.caughtUp()
		r.produce(0, `{"k":1,"v":9.5}`, `{"k":2,"v":10.5}`)
		require.Zero(t, r.caughtUp().Errors)
		require.Equal(t, []string{`{"k":1,"v":10.0}`, `{"k":2,"v":10.5}`}, r.jsonRows())
	})
}

func TestIngest_AVersionIsANumberIfItHasDigitsAndTextOnlyIfDeclared(t *testing.T) {
	spec := protocol.IngestionSpec{Name: "i", Topic: "t", Table: "rows", Options: protocol.Options{PrimaryKey: []string{"k"}, VersionColumn: "v"}}
	t.Run("digits", func(t *testing.T) {
		simulation.Run(t, func(t *testing.T) {
			r := newIngestRig(t, 1)
			r.produce(0, `{"k":1,"v":"10"}`, `{"k":1,"v":"9"}`)
			r.create(spec)
			r.caughtUp()
			require.Equal(t, []string{`{"k":1,"v":10}`}, r.jsonRows())
		})
	})
	t.Run("text", func(t *testing.T) {
		simulation.Run(t, func(t *testing.T) {
			r := newIngestRig(t, 1)
			r.create(spec)
			r.produce(0, `{"k":1,"v":"01B"}`, `{"k":1,"v":"01A"}`)
			r.stopped(protocol.IngestionFailing, "compared as text")
			require.NoError(t, r.tables.DeleteIngestion(r.ctx, "i"))
			_, err := r.tables.CreateIngestion(r.ctx, protocol.CreateIngestion{IngestionSpec: spec})
			require.ErrorContains(t, err, "compared as text")
			declared := spec
			declared.Schema = columns(t, "k int64, v string")
			r.create(declared)
			r.caughtUp()
			require.Equal(t, []string{`{"k":1,"v":"01B"}`}, r.jsonRows())
		})
	})
}

func TestIngest_AnOddFirstValueDoesNotMakeAStrictVersionText(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.produce(0, `{"k":1,"v":9}`, `{"k":1,"v":"-"}`, `{"k":1,"v":10}`)
		r.create(protocol.IngestionSpec{Strict: true, Options: protocol.Options{PrimaryKey: []string{"k"}, VersionColumn: "v"}})
		require.EqualValues(t, 1, r.caughtUp().Errors)
		require.Equal(t, []string{`{"k":1,"v":10}`}, r.jsonRows())
	})
}

func TestIngest_APartitionsTimeGetsAFinerUnitOrItsRecordIsAnError(t *testing.T) {
	const fine = `{"at":"2026-01-31T08:01:00.123456789Z"}`
	for name, c := range map[string]struct {
		first     string
		mayAlter  bool
		storesAll bool
	}{
		"by a rebuild":                  {first: `{"at":"2026-01-31T08:00:00Z"}`, mayAlter: true, storesAll: true},
		"a stored time is out of range": {first: `{"at":"1500-01-01T00:00:00Z"}`, mayAlter: true},
		"the creator may not rebuild":   {first: `{"at":"2026-01-31T08:00:00Z"}`},
	} {
		t.Run(name, func(t *testing.T) {
			simulation.Run(t, func(t *testing.T) {
				r := newIngestRig(t, 1, enforceACLs)
				r.produce(0, c.first)
				r.create(protocol.IngestionSpec{Options: protocol.Options{PartitionBy: []string{"day(at)"}}})
				r.caughtUp()
				if !c.mayAlter {
					r.deny("default.rows", kadm.OpAlter)
				}
				r.produce(0, fine, `{"at":"soon"}`, `{"at":"2026-01-31T09:00:00Z"}`)
				want := []string{c.first, `{"at":"2026-01-31T09:00:00Z"}`}
				if c.storesAll {
					want = append(want, fine)
				}
				require.EqualValues(t, 4-len(want), r.caughtUp().Errors)
				require.ElementsMatch(t, want, r.jsonRows())
			})
		})
	}
}

func TestIngest_AnOddValueIsCountedWithTheCommandThatTakesIt(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.produce(0, `{"ms":5000,"it's ms":1}`)
		r.create(protocol.IngestionSpec{})
		r.caughtUp()
		r.produce(0, `{"ms":"-"}`, `{"ms":"-","it's ms":"-"}`)
		require.Equal(t, []protocol.IngestionMisfits{
			{Path: "ms", Values: 2, Command: `tidemark table rebuild default.rows --type ms=string`},
			{Path: "it's ms", Values: 1, Command: `tidemark table rebuild default.rows --type '"it'\''s ms"=string'`},
		}, r.caughtUp().Misfits)
		require.Equal(t, []string{`{"ms":5000}`, `{"ms":null}`, `{"ms":null}`}, r.read("rows", "ms"))

		r.reshape(protocol.Reshape{Types: columns(t, "ms string")})
		r.await(func(i *protocol.Ingestion) bool { return len(i.Misfits) == 1 && i.Misfits[0].Path != "ms" })
		require.Equal(t, []string{`{"ms":"5000"}`, `{"ms":"-"}`, `{"ms":"-"}`}, r.read("rows", "ms"))
	})
}

func TestIngest_AnAggregateOverChangeEventsIsRefused(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		sums := protocol.Options{PrimaryKey: []string{"customer"}, Aggregates: map[string]string{"n": "sum"}}
		r.must(r.tables.CreateTable(r.ctx, "orders", columns(t, "id int64").Schema, protocol.Options{PrimaryKey: []string{"id"}}))
		for _, spec := range []protocol.IngestionSpec{{Topic: "t", Format: protocol.FormatDebezium}, {Topic: "default.orders"}} {
			spec.Name, spec.Table, spec.Options = "i", "rows", sums
			require.Eventually(t, func() bool { // the changelog's topic follows its table
				_, err := r.tables.CreateIngestion(r.ctx, protocol.CreateIngestion{IngestionSpec: spec})
				return err != nil && strings.Contains(err.Error(), "an aggregate cannot take back")
			}, patience, 10*time.Millisecond)
		}

		r.create(protocol.IngestionSpec{Options: sums}) // only the records show what they are
		c := r.connector()
		c.event("r", `"id":1`, `"customer":"ana","n":10`)
		c.event("c", `"id":2`, `"customer":"ana","n":20`)
		c.event("u", `"id":1`, `"customer":"ana","n":12`)
		c.event("d", `"id":2`, `"customer":"ana","n":20`)
		require.Contains(t, c.stored().LastError, "an aggregate cannot take back")
		require.Equal(t, []string{`{"n":30}`}, r.read("rows", "n"))
		require.Equal(t, []string{`{"offset":2}`, `{"offset":3}`}, r.read("rows_errors", "offset"))
	})
}

func TestIngest_OptionsThatNoRecordsCouldMeetAreRefusedAtCreation(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		type spec = protocol.IngestionSpec
		type options = protocol.Options
		id := []string{"id"}
		create := func(name string, s spec) error {
			s.Name, s.Table = name, name
			if s.Topics == "" {
				s.Topic = "t"
			}
			_, err := r.tables.CreateIngestion(r.ctx, protocol.CreateIngestion{IngestionSpec: s})
			return err
		}
		for want, s := range map[string]spec{
			"needs a primary key":              {Options: options{Aggregates: map[string]string{"n": "sum"}}},
			"merge rule needs":                 {Format: "json", Options: options{VersionColumn: "v"}},
			"unknown aggregate":                {Options: options{PrimaryKey: id, Aggregates: map[string]string{"n": "avg"}}},
			"must be in the primary key":       {Options: options{PrimaryKey: id, PartitionBy: []string{"day(at)"}}},
			"hour(COLUMN)":                     {Options: options{PartitionBy: []string{"week(at)"}}},
			"cannot be used for partitioning":  {Include: []string{"offset"}, Options: options{PartitionBy: []string{"day(_offset)"}}},
			"cannot be used for the aggregate": {Schema: columns(t, "n string"), Options: options{PrimaryKey: id, Aggregates: map[string]string{"n": "sum"}}},
			`no column "id"`:                   {Schema: columns(t, "n int64"), IgnoreExtra: true, Options: options{PrimaryKey: id}},
			`no column "k"`:                    {Format: protocol.FormatRaw, Options: options{PrimaryKey: []string{"k"}}},
			`no column "at"`:                   {Exclude: []string{"at"}, Options: options{PartitionBy: []string{"day(at)"}}},
			"need the option lake":             {Topics: "t", Options: options{SortBy: id}},
		} {
			require.ErrorContains(t, create("refused", s), want)
		}
		for i, s := range []spec{
			{Options: options{VersionColumn: "v", PartitionBy: []string{"day(at)"}}}, // Debezium's key may have the column
			{Format: protocol.FormatRaw, KeyColumns: id, Options: options{PrimaryKey: id}},
			{Exclude: id, Columns: []protocol.IngestionColumn{{Name: "id", Path: "user.id"}}, Options: options{PrimaryKey: id}},
		} {
			require.NoError(t, create(fmt.Sprint("accepted", i), s))
		}
	})
}

func TestIngest_ADeleteWithAFillerForAKeyColumnIsAnError(t *testing.T) {
	for name, values := range map[string][2]string{
		"time":    {`"2026-01-31T08:00:00Z"`, `"1970-01-01T00:00:00Z"`},
		"boolean": {"true", "false"},
		"default": {`"north"`, `"main"`},
	} {
		t.Run(name, func(t *testing.T) {
			simulation.Run(t, func(t *testing.T) {
				r := newIngestRig(t, 1)
				r.create(protocol.IngestionSpec{Format: protocol.FormatDebezium, Options: protocol.Options{PrimaryKey: []string{"id", "v"}}})
				c := r.connector()
				c.event("c", `"id":1`, `"v":`+values[0])
				c.event("c", `"id":2`, `"v":`+values[0])
				c.stored()
				c.event("d", `"id":1`, `"v":`+values[1])
				c.event("d", `"id":2`, `"v":`+values[0])
				i := c.stored()
				require.EqualValues(t, 1, i.Errors)
				require.Contains(t, i.LastError, "REPLICA IDENTITY FULL")
				require.Equal(t, []string{`{"id":1}`}, r.read("rows", "id"))
			})
		})
	}
}

func TestIngest_APlaceholderInAnUndetectedEventOverwritesNothing(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.produce(0, `{"id":1,"views":1,"body":"long"}`)
		r.create(protocol.IngestionSpec{Options: protocol.Options{PrimaryKey: []string{"id"}}})
		r.caughtUp()
		r.produce(0, `{"id":1,"views":2,"body":`+placeholder+`}`, `{"id":2,"views":1,"body":"short"}`)
		require.Contains(t, r.caughtUp().LastError, "--format debezium")
		require.Equal(t, []string{`{"id":1,"views":1,"body":"long"}`, `{"id":2,"views":1,"body":"short"}`}, r.jsonRows())

		require.NoError(t, r.alter(`{"format":"debezium"}`))
		require.EqualValues(t, 1, r.replay().Moved)
		require.Equal(t, `{"id":1,"views":2,"body":"long"}`, r.jsonRows()[0])
	})
}
