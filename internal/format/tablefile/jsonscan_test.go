package tablefile

import (
	"bytes"
	"encoding/json"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/jsonscan"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
)

const jsonSample = `{"a" : [1, -0.5e+3, {"b\"":null}, [], {} ],"long text é":"12345678\\\u00e9\n 1234567890", "t":true,"f":false , "z":0}`

// checkScan compares package jsonscan with encoding/json.
func checkScan(t *testing.T, text string) {
	checker := jsonscan.Checker{MaxDepth: 10_000, KeepsMembers: true}
	isValid := checker.CheckWhole(text) == nil
	require.Equal(t, json.Valid([]byte(text)), isValid, text)
	object := strings.TrimSpace(text)
	if !isValid || object[0] != '{' {
		return
	}
	var want, cut []jsonscan.Member
	for key, value := range jsonscan.Members(object) {
		cut = append(cut, jsonscan.Member{Key: key, Value: value})
	}
	d := json.NewDecoder(strings.NewReader(object))
	_, err := d.Token()
	for err == nil && d.More() {
		var key, value json.RawMessage
		start := d.InputOffset()
		_, err = d.Token()
		key = bytes.Trim([]byte(object[start:d.InputOffset()]), ", \t\r\n")
		require.NoError(t, d.Decode(&value))
		want = append(want, jsonscan.Member{Key: string(key), Value: string(value)})
	}
	require.NoError(t, err)
	require.Equal(t, want, checker.Members, text)
	require.Equal(t, want, cut, text)
	for end := range len(object) {
		_, err := checker.Check(object[:end])
		require.ErrorIs(t, err, jsonscan.ErrIncomplete, object[:end])
	}
}

func TestChangedJSONIsJudgedAndDividedAsByTheStandardLibrary(t *testing.T) {
	const pieces = "{}[]\",:\\ \n\x00\x1f\x7f\xa2\xdc01-+.eEutn"
	for seed := range sweep.Seeds(t, 5000) {
		random, text := rand.New(rand.NewPCG(seed, 0)), jsonSample
		for range random.IntN(3) {
			at, piece := random.IntN(len(text)), random.IntN(len(pieces))
			text = text[:at] + pieces[piece:piece+random.IntN(2)] + text[at+random.IntN(2):]
		}
		checkScan(t, text)
	}
}

func FuzzJSONScan(f *testing.F) {
	f.Add(jsonSample)
	f.Fuzz(checkScan)
}
