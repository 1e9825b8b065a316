package tablefile

import (
	"fmt"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// changeRules say which values the rows for a primary-key table may omit, and record those that they do.
type changeRules struct {
	keyed   bool
	column  int    // of the change type in the target, or -1
	key     []bool // for each column of the target
	names   []string
	omitted map[string][]bool

	defaults []arrowcast.Default // for each column of the target
}

func newChangeRules(target *arrow.Schema, key []string) *changeRules {
	c := &changeRules{keyed: len(key) > 0, column: -1, names: names(target.Fields()), omitted: map[string][]bool{}}
	if c.keyed {
		c.column = slices.Index(c.names, protocol.ChangeColumn)
	}
	for _, field := range target.Fields() {
		c.key = append(c.key, slices.Contains(key, field.Name))
		c.defaults = append(c.defaults, arrowcast.DefaultOf(field))
	}
	return c
}

// changeType returns the changelog's spelling of a change type. No text is an upsert.
func changeType(text string) (string, error) {
	switch strings.ToUpper(strings.TrimPrefix(strings.TrimSpace(text), "'")) { // the apostrophe was added by --escape-formulas
	case "+I", "+A", "I", "INSERT":
		return "+I", nil
	case "+U", "U", "UPDATE", "UPSERT", "":
		return "+U", nil
	case "-U":
		return "-U", nil
	case "-D", "D", "DELETE":
		return "-D", nil
	}
	return "", fmt.Errorf("column %q: %s is not +I, -U, +U or -D", protocol.ChangeColumn, arrowtext.Quote(text))
}

// needsOnlyKey reports whether a row of a change type stores none of its values.
func needsOnlyKey(change string) bool { return change[0] == '-' }

// overwrites reports whether a row of text replaces the stored value of a column.
func (c *changeRules) overwrites(row []arrowtext.Value, column int) bool {
	if !c.keyed || c.key[column] || column == c.column {
		return false
	}
	if c.column < 0 {
		return true
	}
	change, err := changeType(row[c.column].Text)
	return err == nil && !needsOnlyKey(change)
}

// prepare spells the change type of a row of text, and marks the values that it does not need. Key columns are always needed.
func (c *changeRules) prepare(row []arrowtext.Value) error {
	onlyKey := false
	if c.column >= 0 {
		change, err := changeType(row[c.column].Text)
		if err != nil {
			return err
		}
		row[c.column], onlyKey = arrowtext.Value{Text: change, Kind: arrowtext.String}, needsOnlyKey(change)
	}
	for i, v := range row {
		if c.key[i] && v.Kind == arrowtext.Omitted {
			row[i].Kind = arrowtext.Null
		} else if !c.key[i] && onlyKey && v.Kind == arrowtext.Null {
			row[i].Kind = arrowtext.Omitted
		}
	}
	return nil
}

// appendRow adds a row of text to a batch, in which it has the given index.
func (c *changeRules) appendRow(b *arrowtext.Builder, row []arrowtext.Value, index int) error {
	if !c.keyed {
		return b.Append(row)
	}
	if err := c.prepare(row); err != nil {
		return err
	}
	if err := b.Append(row); err != nil {
		return err
	}
	for i, v := range row {
		if v.Kind == arrowtext.Omitted {
			c.omit(i, index)
		}
	}
	return nil
}

func (c *changeRules) omit(column, row int) {
	flags := c.omitted[c.names[column]]
	c.omitted[c.names[column]] = append(append(flags, make([]bool, row-len(flags))...), true)
}

// convertTypes spells the change types of a typed file. With an error it returns those before the offending one.
func convertTypes(source arrow.Array) (*array.String, error) {
	b := array.NewStringBuilder(memory.DefaultAllocator)
	var text []byte
	for i := range source.Len() {
		text = arrowtext.AppendText(text[:0], source, i)
		change, err := changeType(string(text))
		if err != nil {
			return b.NewStringArray(), err
		}
		b.Append(change)
	}
	return b.NewStringArray(), nil
}
