package tablecmd

import (
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/format/tablefile"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func tableOf(columns string, o protocol.Options) *protocol.Table {
	return &protocol.Table{Name: "flights", Options: o, Schemas: []protocol.Schema{{Schema: arrowtest.Schema(columns)}}}
}

func inputOptions(t *testing.T, args string) (tablefile.Options, error) {
	c := &cobra.Command{}
	flags := addInputFlags(c)
	require.NoError(t, c.ParseFlags(strings.Fields(args)))
	return flags.options(c)
}

func TestInputFlagsAreAppliedOrRefused(t *testing.T) {
	o, err := inputOptions(t, "--format NDJSON -d tab --decimal comma --date-order DMY --epoch ms --escapes none")
	require.NoError(t, err)
	require.Equal(t, []any{"jsonl", byte('\t'), byte(','), arrowtext.DayFirst, time.Millisecond, tablefile.EscapesNone},
		[]any{o.Format, o.Delimiter, o.Style.Decimal, o.Style.DateOrder, o.Style.Epoch, o.Escapes})
	for _, args := range []string{
		"--format xml", "--delimiter ;;", `--delimiter "`, "--decimal dot", "--date-order ymd", "--epoch h", "--escapes some", "--header-line 0",
		"--quotes --no-quotes",
	} {
		_, err := inputOptions(t, args)
		require.ErrorContains(t, err, strings.Fields(args)[0])
	}
}

func TestFlagsOfCSVAreRefusedForOtherOutput(t *testing.T) {
	for args, valid := range map[string]bool{"--format tsv --null x": true, "--format json --null x": false, "--format table --escape-formulas": false} {
		c := &cobra.Command{}
		flags := addOutputFlags(c)
		require.NoError(t, c.ParseFlags(strings.Fields(args)))
		require.Equal(t, valid, flags.check(c) == nil, args)
	}
}

func TestATerminalGetsNoControlCharactersButTabsAndLineEnds(t *testing.T) {
	var out strings.Builder
	row := []byte("a\t\x1b[2Jb\n")
	n, err := terminalWriter{&out}.Write(row)
	require.NoError(t, err)
	require.Len(t, row, n)
	require.Regexp(t, "^a\t[^\x1b]+b\n$", out.String())
}

func TestAKeyIsReadInTheOrderOfThePrimaryKey(t *testing.T) {
	c := &cobra.Command{}
	table := tableOf("number int64, carrier string", protocol.Options{PrimaryKey: []string{"carrier", "number"}})
	key, err := parseKey(c, table, []string{"UA", "1545"}, 2)
	require.NoError(t, err)
	require.JSONEq(t, `{"carrier":"UA","number":1545}`, string(arrowtext.AppendJSONRow(nil, key, 0)))
	for _, values := range [][]string{{"UA"}, {"UA", "1", "2"}} {
		_, err = parseKey(c, table, values, 2)
		require.ErrorContains(t, err, "is (carrier, number)")
	}
	_, err = parseKey(c, tableOf("id int64", protocol.Options{}), []string{"1"}, 1)
	require.ErrorContains(t, err, "has no primary key")
}

func TestADeleteReadsOnlyTheKeyAndAVersionThatCounts(t *testing.T) {
	for versioned, want := range map[bool]string{false: "id int64", true: "id int64, version int64"} {
		table := tableOf("id int64, version int64, name string", protocol.Options{PrimaryKey: []string{"id"}, VersionColumn: "version", VersionedDeletes: versioned})
		require.Equal(t, want, arrowtext.FormatFields((&writing{delete: true}).inputSchema(table).Fields()))
		require.True(t, (&writing{}).inputSchema(table).HasField(protocol.ChangeColumn))
	}
}

func TestUpdatesOfAChangelogAreNotSummed(t *testing.T) {
	schema := arrowtest.Schema("n int64, " + protocol.ChangeColumn + " string")
	update := arrowtest.Rows(t, schema, `[1,"-U"] [2,"+U"]`)
	sums := protocol.Options{Aggregates: map[string]string{"n": "sum"}}
	require.ErrorContains(t, checkSums(sums, update), `sums column "n"`)
	require.NoError(t, checkSums(sums, arrowtest.Rows(t, schema, `[1,"+I"]`)))
	require.NoError(t, checkSums(protocol.Options{Aggregates: map[string]string{"n": "max"}}, update))
}

func TestAPipeDoesNotAddAgainWhatWasDroppedWhileItRan(t *testing.T) {
	w := &writing{earlier: []*arrow.Schema{arrowtest.Schema("id int64, city string")}}
	table := tableOf("id int64", protocol.Options{})
	_, err := w.withoutRemoved(table, arrowtest.Schema("id int64, city string").Fields())
	require.ErrorContains(t, err, `"city" was renamed or dropped`)
	kept, err := w.withoutRemoved(table, append(arrowtest.Schema("tip float64").Fields(), arrow.Field{Name: "city", Type: arrow.Null}))
	require.NoError(t, err)
	require.Equal(t, "id int64, tip float64", arrowtext.FormatFields(extended(table.Schema(), kept).Fields()))
}
