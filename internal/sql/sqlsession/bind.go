package sqlsession

import (
	"slices"

	"github.com/tidemark-io/tidemark/internal/format/postgres/pgtypes"
	"github.com/tidemark-io/tidemark/internal/sql/sqlrows"
)

// The codes of the formats of values.
const textFormat, binaryFormat = 0, 1

// Bind asks for a portal, as the protocol's message of that name does.
type Bind struct {
	Portal, Statement string
	// Parameters has nil for a null.
	Parameters [][]byte
	// Each list of formats is empty for text, or has one for all values, or one for each.
	ParameterFormats, ResultFormats []int16
}

// Bind opens a portal. It keeps no slice of m.
func (c *Session) Bind(m Bind) error {
	st, err := c.statement(m.Statement)
	if err != nil {
		return err
	}
	if len(m.Parameters) != len(st.parameters) || !fits(m.ParameterFormats, len(m.Parameters)) {
		return Errorf("08P01", "bind message supplies %d parameters and %d formats, but the statement has %d parameters",
			len(m.Parameters), len(m.ParameterFormats), len(st.parameters))
	}
	values := make([]pgtypes.Value, len(m.Parameters))
	size, limit := 0, maxBoundBytes
	if st.Direct != nil && m.Portal == "" { // a session can keep many portals that have names
		limit = sqlrows.MaxBytes
	}
	for i, data := range m.Parameters {
		binary := isBinary(m.ParameterFormats, i)
		if binary && st.parameters[i] == 0 && data != nil {
			if _, err := c.describe(st); err != nil {
				return err
			}
		}
		if values[i], err = pgtypes.Decode(st.parameters[i], data, binary); err != nil {
			return err
		}
		values[i].IsInferred = st.isInferred[i]
		size += len(values[i].Text)
		if size > limit {
			return Errorf("54000", "the values of the parameters have more than %d bytes", limit)
		}
	}
	if err := c.keep(m.Portal, size); err != nil {
		return err
	}
	p, err := c.openPortal(m.Portal, st, values, slices.Clone(m.ResultFormats))
	if err != nil {
		return err
	}
	p.bytes = size
	c.activity.run(st.text) // Describe may begin the query
	return nil
}

// fits reports whether there is no format, one for all values or one for each, and whether they are text or binary.
func fits(formats []int16, values int) bool {
	isUnknown := func(format int16) bool { return format != textFormat && format != binaryFormat }
	return (len(formats) <= 1 || len(formats) == values) && !slices.ContainsFunc(formats, isUnknown)
}

func isBinary(formats []int16, i int) bool {
	return len(formats) > 0 && formats[min(i, len(formats)-1)] == binaryFormat
}
