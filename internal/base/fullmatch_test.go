package base_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/fullmatch"
)

const maxBytes = 16 << 10

func TestPatternsMatchWholeNames(t *testing.T) {
	for expression, want := range map[string]bool{
		"orders": false, "orders|orders-eu": true, "^orders.*": true, "(?i)ORDERS-EU": true, `\Qorders-eu`: true, "-eu": false,
	} {
		p, err := fullmatch.Compile(expression)
		require.NoError(t, err)
		require.Equal(t, want, p.Match("orders-eu"), expression)
	}
}

func TestInvalidAndHugeExpressionsAreRefused(t *testing.T) {
	for _, expression := range []string{"[", "a)(b", "(?=a)", strings.Repeat("a", maxBytes+1), strings.Repeat("a{1000}b", 100)} {
		_, err := fullmatch.Compile(expression)
		require.ErrorIs(t, err, fullmatch.ErrInvalid)
	}
}
