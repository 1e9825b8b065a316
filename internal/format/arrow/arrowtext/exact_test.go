package arrowtext

import (
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/stretchr/testify/require"
)

func jsonValue(t *testing.T, text string) Value {
	v, err := ParseJSON(text)
	require.NoError(t, err)
	return v
}

func exactProfile(t *testing.T, values ...string) *Profile {
	p := &Profile{Exact: true}
	for _, text := range values {
		p.Add(jsonValue(t, text), 1)
	}
	return p
}

func TestJSONIsStoredExactlyOrRefused(t *testing.T) {
	for _, c := range []struct {
		dataType, json string
		inferred       bool
		refusal        string
	}{
		{dataType: "float64", json: `0.1`},
		{dataType: "float64", json: `0.12345678901234567890123`, refusal: "would lose digits"},
		{dataType: "float32", json: `0.123456789012`, refusal: "would lose digits"},
		{dataType: "timestamp(s)", json: `"2026-01-31T08:00:00Z"`},
		{dataType: "timestamp(s)", json: `"2026-01-31T08:00:00+01:00"`, refusal: "would lose its offset"},
		{dataType: "timestamp(s)", json: `1769846400`, refusal: "--epoch"},
		{dataType: "date", json: `"03.04.2026"`, refusal: "day.month or month.day"},
		{dataType: "int64", json: `"7"`},
		{dataType: "int64", json: `"7"`, inferred: true},
		{dataType: "bool", json: `"true"`, inferred: true},
		{dataType: "date", json: `"14 Mar 2026"`, inferred: true},
		{dataType: "date", json: `20260131`, inferred: true, refusal: "not a valid date"},
		{dataType: "timestamp(s, UTC)", json: `"2026-01-31T08:00Z"`, inferred: true},
		{dataType: "timestamp(s, UTC)", json: `"2026-01-31T08:00:00"`, inferred: true, refusal: "not a valid timestamp"},
		{dataType: "int64", json: `"007"`, refusal: "not a valid int64"},
		{dataType: "int64", json: `"NA"`, refusal: "not a valid int64"},
	} {
		parse := NewExactParser(mustParseType(t, c.dataType).(arrow.FixedWidthDataType), ExactRules{Inferred: c.inferred})
		stored, null, err := parse(nil, jsonValue(t, c.json))
		require.False(t, null, c)
		if c.refusal == "" {
			require.NoError(t, err, c)
			continue
		}
		require.ErrorContains(t, err, c.refusal, c)
		require.Empty(t, stored, c)
	}
}

func TestDatesBesideTimestampsInJSONStayText(t *testing.T) {
	const date, timestamp = `"2026-01-31"`, `"2026-01-31T08:00:00"`
	require.Equal(t, "date", FormatType(exactProfile(t, date).Type(Style{})))
	require.Equal(t, "string", FormatType(exactProfile(t, date, timestamp).Type(Style{})))
	require.Equal(t, "string", FormatType(exactProfile(t, timestamp, date).Type(Style{})))
}

func TestAColumnWidensToAShorterRangeOnlyIfThatIsAllowed(t *testing.T) {
	for _, c := range []struct{ have, json, mayNarrow, otherwise string }{
		{"int64", `1.5`, "float64", "decimal(38, 1)"},
		{"timestamp(us)", `"2026-01-31T08:00:00.123456789"`, "timestamp(ns)", "string"},
	} {
		p, have := exactProfile(t, c.json), mustParseType(t, c.have)
		require.Equal(t, c.mayNarrow, FormatType(p.Wider(have, true)), c)
		require.Equal(t, c.otherwise, FormatType(p.Wider(have, false)), c)
	}
}
