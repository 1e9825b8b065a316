package filter

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/stretchr/testify/require"
)

func selectRows(p *Predicate, rows arrow.RecordBatch) []int32 {
	selected, _ := p.Select(context.Background(), rows) // its only errors come from the context
	return selected
}

func textRows(texts ...string) arrow.RecordBatch {
	b := array.NewRecordBuilder(memory.DefaultAllocator, arrow.NewSchema([]arrow.Field{{Name: "text", Type: arrow.BinaryTypes.String}}, nil))
	b.Field(0).(*array.StringBuilder).AppendValues(texts, nil)
	return b.NewRecordBatch()
}

// leavingCaller is a context that ends once it has been asked so many times.
type leavingCaller struct {
	context.Context
	cancel func()
	checks int
}

func (c *leavingCaller) Err() error {
	c.checks--
	if c.checks == 0 {
		c.cancel()
	}
	return c.Context.Err()
}

// Without an interruption, each of these filters takes hours.
func TestASlowPatternEndsWithItsCaller(t *testing.T) {
	var terms []string
	for n := range 60 {
		terms = append(terms, fmt.Sprintf("text like '%%%sb%d%%'", strings.Repeat("_a", 500), n))
	}
	for name, rows := range map[string]arrow.RecordBatch{
		"many rows":      textRows(strings.Fields(strings.Repeat(strings.Repeat("a", 2000)+" ", 10_000))...),
		"one long value": textRows(strings.Repeat("a", 20<<20)),
	} {
		p, err := Compile(strings.Join(terms, " or "), rows.Schema(), time.Now())
		require.NoError(t, err)
		ctx, cancel := context.WithCancel(t.Context())
		selected, err := p.Select(&leavingCaller{Context: ctx, cancel: cancel, checks: 5}, rows)
		require.ErrorIs(t, err, context.Canceled, name)
		require.Empty(t, selected, name)
	}
}

func TestAPatternMatchesALongTextAsAShortOne(t *testing.T) {
	for _, length := range []int{10, longMatch / 10} {
		filler := strings.Repeat("é", length/2)
		rows := textRows(filler+"Xäy", filler+"xy", "xay"+filler)
		p, err := Compile("text ilike '%x_y'", rows.Schema(), time.Now())
		require.NoError(t, err)
		require.Equal(t, []int32{0}, selectRows(p, rows))
	}
}
