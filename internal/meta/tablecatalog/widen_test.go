package tablecatalog

import (
	"context"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func rowsAsJSON(rows arrow.RecordBatch) (lines []string) {
	for i := range int(rows.NumRows()) {
		lines = append(lines, string(arrowtext.AppendJSONRow(nil, rows, i)))
	}
	return lines
}

func TestValuesAreCheckedOnlyIfTheNewTypeMayNotHoldThem(t *testing.T) {
	a := newAltered(t, meta.LevelRelease040, "a int64, b int64, c int32, d list<decimal(38,0)>, e int64, f timestamp(us)")
	var checked []string
	_, err := a.Alter(t.Context(), a.current(), widen("a float64, b decimal(38,4), c float64, d list<decimal(38,1)>, e string, f timestamp(ns)"),
		func(_ context.Context, _ *Table, _, to arrowcast.Version) error {
			checked = arrowcast.Names(to.Schema)
			return nil
		})
	require.NoError(t, err)
	require.Equal(t, []string{"a", "d", "f"}, checked)
}

func TestTheTextOfAValueIsTheSameFromEveryVersion(t *testing.T) {
	const schema = "n int64, d duration(ms), s struct<a int32 not null, secret string, b date>, l list<decimal(9,2)>, raw binary, p struct<ok bool not null>"
	a := newAltered(t, meta.LevelRelease040, schema)
	require.NoError(t, a.alter(widen("n float64, d duration(us), s.b string")))
	require.NoError(t, a.alter(protocol.Alteration{Drop: []string{"s.secret"}, Rename: map[string]string{"s.a": "c"}}))
	require.NoError(t, a.alter(widen("n string, d string, s string, l list<string>, raw string, p.ok string")))
	table := altered{New(a.log, Options{}), t}.current()
	first := arrowtest.Rows(t, table.Versions[0].Schema,
		`[1000000000000000, 5, {"a":1,"secret":"x","b":"2026-01-31"}, ["10.00",null,"0.50"], "Yf8=", {"ok":true}] [null,null,null,null,null,null]`)
	want := []string{
		`{"n":"1000000000000000","d":"5000us","s":"{\"c\":1,\"b\":\"2026-01-31\"}","l":["10",null,"0.5"],"raw":"a\\xFF","p":{"ok":"true"}}`,
		`{"n":null,"d":null,"s":null,"l":null,"raw":null,"p":null}`,
	}
	for _, version := range table.Versions {
		stored, err := arrowcast.ByID(table.Versions[0], version).Convert(first)
		require.NoError(t, err)
		texts, err := arrowcast.ByID(version, table.Newest()).Convert(stored)
		require.NoError(t, err)
		require.Equal(t, want, rowsAsJSON(texts), "version %d", version.ID)

		var cells []byte
		for _, column := range stored.Columns() {
			cells = rowcodec.AppendCell(cells, rowcodec.Values(column)(0))
		}
		cells, err = rowcodec.NewRowConverter(version.Schema, table.Newest().Schema, arrowcast.MapIDs(version, table.Newest()))(nil, cells)
		require.NoError(t, err)
		require.Equal(t, want[:1], rowsAsJSON(rowcodec.Decode(table.Newest().Schema, [][]byte{cells})), "cells of version %d", version.ID)

		if version.ID >= 2 { // the earlier ones have a field that is gone
			back, err := arrowcast.ByID(table.Newest(), version).Convert(texts)
			require.NoError(t, err)
			require.Equal(t, rowsAsJSON(stored), rowsAsJSON(back))
		}
	}
}

func TestAReaderOfTheOldTypeStopsAtTextThatItCannotHold(t *testing.T) {
	a := newAltered(t, meta.LevelRelease040, "n int64")
	require.NoError(t, a.alter(widen("n string")))
	back := arrowcast.ByID(a.current().Newest(), a.current().Versions[0])
	for _, text := range []string{`["007"]`, `["None"]`, `[""]`, `["1.5"]`} {
		_, err := back.Convert(arrowtest.Rows(t, a.current().Newest().Schema, text))
		require.ErrorIs(t, err, arrowcast.ErrMismatch, text)
	}
}

func TestAColumnOfTheMergeRuleCannotBecomeText(t *testing.T) {
	a := newAltered(t, meta.LevelRelease040, "n int64")
	keyed, err := a.Create(t.Context(), "keyed", arrowtest.Schema("k int64, v int64"), protocol.Options{PrimaryKey: []string{"k"}, VersionColumn: "v"})
	require.NoError(t, err)
	_, err = a.Alter(t.Context(), keyed, widen("v string"), nil)
	require.ErrorContains(t, err, "cannot become text")
}
