package schema

import (
	"context"
	"strings"
	"testing"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"github.com/stretchr/testify/require"
)

func validate(ctx context.Context, t *testing.T, schema, document string) error {
	value, err := jsonschema.UnmarshalJSON(strings.NewReader(document))
	require.NoError(t, err)
	return library{}.must(t, JSON, schema).Validate(ctx, value, len(document))
}

const draft2020 = `"$schema":"https://json-schema.org/draft/2020-12/schema",`

var recursiveRules = `"oneOf":[` + repeated(3, `{"type":"object","properties":{"kind":{"const":?},"child":{"$ref":"#"}},"required":["kind"]}`, ",") + `]`

func nestedRule(depth int, last string) string {
	return strings.Repeat(`{"kind":2,"child":`, depth) + last + strings.Repeat("}", depth)
}

func TestARecursiveOneOfIsDecided(t *testing.T) {
	require.NoError(t, validate(t.Context(), t, "{"+recursiveRules+"}", nestedRule(60, `{"kind":0}`)))
	err := validate(t.Context(), t, "{"+recursiveRules+"}", nestedRule(60, `{"kind":7}`))
	require.ErrorAs(t, err, new(*violation))
}

func TestValidationThatCannotBeShortenedIsRefused(t *testing.T) {
	const tracked = draft2020 + `"unevaluatedProperties":false,`
	require.NoError(t, validate(t.Context(), t, "{"+tracked+recursiveRules+"}", nestedRule(3, `{"kind":0}`)))
	require.ErrorIs(t, validate(t.Context(), t, "{"+tracked+recursiveRules+"}", nestedRule(20, `{"kind":0}`)), errTooCostly)
	wide := `{"items":{"anyOf":[` + repeated(1000, `{"type":"string"}`, ",") + `,{}]}}`
	require.ErrorIs(t, validate(t.Context(), t, wide, "["+repeated(1000, "0", ",")+"]"), errTooCostly)
	require.ErrorIs(t, validate(t.Context(), t, `{"not":`+wide+`}`, "["+repeated(1000, "0", ",")+"]"), errTooCostly, "giving up is no mismatch")
}

func TestValidationEndsWithItsContext(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	require.ErrorIs(t, validate(ctx, t, "{"+recursiveRules+"}", nestedRule(3, `{"kind":0}`)), context.Canceled)
}

func TestTheInterceptedKeywordsAgreeWithTheLibrary(t *testing.T) {
	schemas := []string{
		`{"items":{"enum":[1,"a",[1]]}}`, `{"items":[{"const":1}],"additionalItems":false}`,
		`{` + draft2020 + `"prefixItems":[{"type":"integer"}],"items":{"type":"string"}}`,
		`{"properties":{"a":{"type":"integer"}},"patternProperties":{"^b":{"type":"string"},"b$":{"minLength":2}},"additionalProperties":false}`,
		`{"additionalProperties":{"$ref":"#"},"type":["object","integer"]}`, `{"$ref":"#/definitions/n","type":"string","definitions":{"n":{"type":"integer"}}}`,
		`{` + draft2020 + `"$ref":"#/$defs/n","minimum":2,"$defs":{"n":{"type":"integer"}}}`, `{"not":{"format":"date"}}`, `{"format":"regex"}`,
		`{"anyOf":[{"$ref":"#"},{"type":"integer"}]}`, `{"pattern":"^(?!a).+$"}`,
	}
	documents := []string{
		`1`, `2`, `"a"`, `"("`, `"2026-01-31"`, `[]`, `[1]`, `[1,"a"]`, `[[1],[2]]`, `{}`, `{"a":1}`, `{"b":"x"}`, `{"b":"xy"}`, `{"c":{"d":1}}`, `{"c":{"d":"x"}}`,
	}
	for _, text := range schemas {
		s := library{}.must(t, JSON, text)
		for _, document := range documents {
			value, err := jsonschema.UnmarshalJSON(strings.NewReader(document))
			require.NoError(t, err)
			require.Equal(t, s.JSON.Validate(value) == nil, s.Validate(t.Context(), value, len(document)) == nil, "%s in %s", document, text)
		}
	}
}

func TestAViolationHasItsWholePath(t *testing.T) {
	const schema = `{"properties":{"lines":{"items":{"$ref":"#/definitions/line"}}},"definitions":{"line":{"properties":{"n":{"minimum":1}}}}}`
	require.ErrorContains(t, validate(t.Context(), t, schema, `{"lines":[{"n":1},{"n":0}]}`), "at '/lines/1/n': minimum")
	require.ErrorContains(t, validate(t.Context(), t, `{"format":"date"}`, `"x"`), "is not valid date")
}
