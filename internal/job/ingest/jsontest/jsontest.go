// Package jsontest makes JSON of changing shapes, and checks that a row has everything that its record had.
package jsontest

import (
	"encoding/json"
	"fmt"
	"math/big"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// scalars has values by the type that they lead to.
var scalars = [][]string{
	{`0`, `-7`, `10`, `1769846400000`},
	{`9007199254740993`, `-9223372036854775808`, `3`},
	{`18446744073709551615`, `-123456789012345678901234567890`},
	{`9.5`, `-0.001`, `0.30000000000000004`, `1e21`, `2.5E-7`, `10.0`},
	{`0.1234567890123456789`, `12345678901234567.89`},
	{`1e400`, `1e-400`, `0.1234567890123456789012345678901234567890123`},
	{`true`, `false`},
	{`"2026-01-31T08:00:00Z"`, `"2026-01-31 08:00:00.120+00:00"`, `"2026-01-31T08:00:00-04:00"`},
	{`"2026-01-31T08:00:01.123456789Z"`, `"2026-01-31T08:00:00Z"`},
	{`"0001-01-01T00:00:00Z"`, `"9999-12-31T23:59:59.999999Z"`},
	{`"2026-01-31T08:00:00"`, `"1969-12-31T23:59:59.5"`},
	{`"2026-01-31"`, `"1900-02-28"`},
	{`"08:00:00"`, `"23:59:59.000000001"`},
	{`"boots"`, `""`, `"None"`, `"(5)"`, `"007"`, `"7"`, `"14 Mar 2026"`, `"NaN"`, `" a\n\"\u00e9\ud83d\ude00\u0000"`},
}

var (
	plainKeys = []string{"a", "b", "c", "d", "e", "f"}
	oddKeys   = []string{"A", "", "a.b", "a.element", "_rest", "_file", "_change", "null", "_tidemark_x", "\u0000", "sp ace", "é", "12345678"}
)

// Generator makes objects in which each path mostly keeps its kind of value, and sometimes changes it.
type Generator struct {
	random *rand.Rand
	kinds  map[string]int
}

// NewGenerator returns the generator for a seed.
func NewGenerator(seed uint64) *Generator {
	return &Generator{random: rand.New(rand.NewPCG(seed, 0)), kinds: map[string]int{}}
}

// Record returns an object whose key "id" has a number.
func (g *Generator) Record(id int) string {
	return "{" + strings.Join(append(g.members("", 0), fmt.Sprintf(`"id":%d`, id)), ",") + "}"
}

func (g *Generator) members(path string, depth int) (members []string) {
	for range g.random.IntN(6 - depth) {
		key := plainKeys[g.random.IntN(len(plainKeys)-depth)] // which may repeat
		switch g.random.IntN(20) {
		case 0:
			key = oddKeys[g.random.IntN(len(oddKeys))]
		case 1:
			key = "item-" + strconv.Itoa(g.random.IntN(1000))
		}
		quoted, _ := json.Marshal(key) // a string
		members = append(members, string(quoted)+": "+g.value(path+"/"+key, depth+1))
	}
	return members
}

func (g *Generator) value(path string, depth int) string {
	const nested = 8
	kind, known := g.kinds[path]
	if !known || g.random.IntN(12) == 0 {
		kind = g.random.IntN(len(scalars) + nested)
		if known && g.kinds[path] < 5 && g.random.IntN(2) == 0 { // numbers often stay numbers
			kind = g.random.IntN(5)
		}
		g.kinds[path] = kind
	}
	switch {
	case g.random.IntN(10) == 0:
		return "null"
	case kind < len(scalars) || depth > 3:
		values := scalars[kind%len(scalars)]
		return values[g.random.IntN(len(values))]
	case kind%2 == 0:
		return "{" + strings.Join(g.members(path, depth), ", ") + "}"
	}
	var elements []string
	for range g.random.IntN(3) {
		elements = append(elements, g.value(path+"/[]", depth+1))
	}
	return "[" + strings.Join(elements, ",") + "]"
}

// RequireRebuilds fails unless a row, as JSON, gives its record back once its column _rest is laid over the others.
func RequireRebuilds(t testing.TB, record, row string) {
	t.Helper()
	comparison{unit: time.Nanosecond}.requireRebuilds(t, record, row)
}

// RequireRebuildsInPyIceberg is [RequireRebuilds] for an engine that sees microseconds, and reads some null lists as empty.
func RequireRebuildsInPyIceberg(t testing.TB, record, row string) {
	t.Helper()
	comparison{unit: time.Microsecond, emptyIsNull: true}.requireRebuilds(t, record, row)
}

type comparison struct {
	unit        time.Duration // of times
	emptyIsNull bool
}

func (c comparison) requireRebuilds(t testing.TB, record, row string) {
	t.Helper()
	columns := parse(t, row).(map[string]any)
	rest, hasRest := columns["_rest"].(string)
	delete(columns, "_rest")
	var rebuilt any = columns
	if hasRest {
		rebuilt = overlay(columns, parse(t, rest))
	}
	require.True(t, c.same(parse(t, record), rebuilt), "record %s\nrow %s", record, row)
}

func parse(t testing.TB, text string) (value any) {
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.UseNumber()
	require.NoError(t, decoder.Decode(&value), text)
	return value
}

func overlay(columns, rest any) any {
	below, isStruct := columns.(map[string]any)
	above, isObject := rest.(map[string]any)
	if !isStruct || !isObject {
		return rest
	}
	for key, value := range above {
		below[key] = overlay(below[key], value)
	}
	return below
}

// same takes a missing key for null, and lets a scalar be spelt in another way or have become text.
func (c comparison) same(want, got any) bool {
	switch want := want.(type) {
	case map[string]any:
		object, ok := got.(map[string]any)
		for key := range want {
			ok = ok && c.same(want[key], object[key])
		}
		for key := range object {
			ok = ok && (want[key] != nil || c.same(nil, object[key]))
		}
		return ok
	case []any:
		list, ok := got.([]any)
		ok = ok && len(list) == len(want)
		for i := range want {
			ok = ok && c.same(want[i], list[i])
		}
		return ok
	case json.Number:
		if is, isBool := got.(bool); isBool {
			return (is && want == "1") || (!is && want == "0")
		}
		return sameNumber(string(want), fmt.Sprint(got))
	case bool:
		return got == want || got == strconv.FormatBool(want)
	case string:
		if number, isNumber := got.(json.Number); isNumber {
			return json.Valid([]byte(want)) && sameNumber(want, string(number))
		}
		text, ok := got.(string)
		return ok && (text == want || sameDate(want, text) || c.sameTime(want, text))
	}
	list, isList := got.([]any)
	return got == nil || (c.emptyIsNull && isList && len(list) == 0)
}

// sameNumber accepts 0.1 for 0.10000000000000001, which is how some programs print that float.
func sameNumber(want, got string) bool {
	const maxExponentLength = 5
	if _, exponent, _ := strings.Cut(strings.ToLower(want), "e"); want == got || len(exponent) > maxExponentLength {
		return true
	}
	a, _ := new(big.Rat).SetString(want)
	b, isNumber := new(big.Rat).SetString(got)
	if !isNumber || a.Cmp(b) == 0 {
		return isNumber
	}
	f, _ := b.Float64()
	for digits := 15; digits < len(want); digits++ {
		if printed, ok := new(big.Rat).SetString(strconv.FormatFloat(f, 'e', digits, 64)); ok && printed.Cmp(a) == 0 {
			return true
		}
	}
	return false
}

func sameDate(want, got string) bool {
	date, err := time.Parse("2 Jan 2006", want)
	return err == nil && date.Format(time.DateOnly) == got
}

// sameTime also compares the offsets.
func (c comparison) sameTime(want, got string) bool {
	for _, layout := range []string{time.RFC3339, "2006-01-02T15:04:05Z0700", "2006-01-02T15:04:05Z07", "2006-01-02T15:04:05", time.TimeOnly} {
		a, err := time.Parse(layout, strings.Replace(want, " ", "T", 1))
		b, otherErr := time.Parse(layout, strings.Replace(got, " ", "T", 1))
		if err == nil && otherErr == nil {
			return a.Truncate(c.unit).Format(time.RFC3339Nano) == b.Truncate(c.unit).Format(time.RFC3339Nano)
		}
	}
	return false
}
