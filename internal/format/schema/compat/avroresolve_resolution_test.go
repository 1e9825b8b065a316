package compat_test

import (
	"encoding/binary"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/avro"

	"github.com/tidemark-io/tidemark/internal/format/schema/avroresolve"
	"github.com/tidemark-io/tidemark/internal/format/schema/avrotype"
)

func parse(t testing.TB, text string) (*avro.Schema, *avrotype.Type) {
	s, err := avro.Parse(text)
	require.NoError(t, err)
	resolved, err := avrotype.Resolve(s)
	require.NoError(t, err)
	return s, resolved
}

const (
	writerText = `{"type":"record","name":"Old","fields":[{"name":"n","type":"int"},{"name":"gone","type":{"type":"map","values":["null","double"]}},
		{"name":"f","type":{"type":"array","items":"float"}},{"name":"e","type":{"type":"enum","name":"E","symbols":["A","B"]}},
		{"name":"next","type":["null","Old"]}]}`
	readerText = `{"type":"record","name":"New","aliases":["Old"],"fields":[{"name":"next","type":["New","null"]},
		{"name":"e","type":{"type":"enum","name":"E","symbols":["B","Z"],"default":"Z"}},{"name":"f","type":{"type":"array","items":"double"}},
		{"name":"count","aliases":["n"],"type":["string","long"]},
		{"name":"added","default":{"m":{"k":[true,null]},"x":"\u00ff"},"type":{"type":"record","name":"D","fields":[
			{"name":"m","type":{"type":"map","values":{"type":"array","items":["null","boolean"]}}},
			{"name":"x","type":{"type":"fixed","name":"X","size":1}},{"name":"y","type":"float","default":1}]}}]}`
)

func written(t testing.TB, writer *avro.Schema) []byte {
	inner := map[string]any{"n": 2, "gone": map[string]any{}, "f": []any{}, "e": "B", "next": nil}
	data, err := writer.Encode(map[string]any{"n": -1, "gone": map[string]any{"a": 1.5}, "f": []any{float32(0.1)}, "e": "A", "next": inner})
	require.NoError(t, err)
	return data
}

func TestTheResultIsWhatTheLibraryResolves(t *testing.T) {
	writer, writerType := parse(t, writerText)
	reader, readerType := parse(t, readerText)
	resolution := avroresolve.New(readerType, writerType)
	require.Empty(t, resolution.Problems)
	converted, err := resolution.Append(nil, written(t, writer), 1000)
	require.NoError(t, err)

	library, err := avro.Resolve(writer, reader)
	require.NoError(t, err)
	var got, want any
	_, err = library.Decode(written(t, writer), &want)
	require.NoError(t, err)
	rest, err := reader.Decode(converted, &got)
	require.NoError(t, err)
	require.Empty(t, rest)
	require.Equal(t, want, got)
}

func TestOnlyTheValuesOfAMissingBranchMismatch(t *testing.T) {
	_, writer := parse(t, `["int","string"]`)
	_, reader := parse(t, `"long"`)
	resolution := avroresolve.New(reader, writer)
	require.Equal(t, []string{"(root): incompatible types (reader long, writer string)"}, resolution.Problems)
	_, err := resolution.Append(nil, []byte{0, 2}, 100)
	require.NoError(t, err)
	_, err = resolution.Append(nil, []byte{2, 0}, 100)
	require.ErrorIs(t, err, avroresolve.ErrMismatch)
}

func TestValuesThatTakeNoBytesAreCounted(t *testing.T) {
	_, nulls := parse(t, `{"type":"array","items":"null"}`)
	_, err := avroresolve.New(nulls, nulls).Append(nil, binary.AppendVarint(nil, 1<<60), 1000)
	require.ErrorContains(t, err, "more values than its size allows")
}

func FuzzAppend(f *testing.F) {
	writer, writerType := parse(f, writerText)
	reader, readerType := parse(f, readerText)
	resolution := avroresolve.New(readerType, writerType)
	f.Add(written(f, writer))
	f.Fuzz(func(t *testing.T, data []byte) {
		converted, err := resolution.Append(nil, data, 10_000)
		if _, invalid := writer.Decode(data, new(any)); err == nil && invalid == nil {
			_, err := reader.Decode(converted, new(any))
			require.NoError(t, err)
		}
	})
}
