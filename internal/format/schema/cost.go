package schema

import "strings"

// The most memory that parsing was seen to take, in bytes. A parsed schema keeps up to two thirds of it.
const (
	costPerByte           = 8
	costPerJSONMark       = 450
	costPerProtobufMark   = 1500
	costPerDescriptorByte = 200
)

// Cost returns about the most bytes of memory that parsing a definition takes, without its references. That follows the number of
// its parts, which its punctuation tells, much more than its length.
func (d Definition) Cost() int64 {
	count := func(marks string) (n int) {
		for _, mark := range marks {
			n += strings.Count(d.Text, string(mark))
		}
		return n
	}
	cost := len(d.Text) * costPerByte
	switch {
	case len(d.Text) > MaxTextBytes: // it is not parsed
	case d.Format != Protobuf:
		cost += count(",:[{") * costPerJSONMark
	case isBase64(d.Text):
		cost += len(d.Text) * costPerDescriptorByte
	default:
		cost += count(",:;={}<") * costPerProtobufMark
	}
	return int64(cost)
}

// totalCost includes all that the schema refers to.
func (s *Schema) totalCost() int64 {
	cost := s.Cost()
	for _, d := range s.dependencies() {
		cost += d.Cost()
	}
	return cost
}
