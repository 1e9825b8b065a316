package encode

import (
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"math"
	"math/big"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/twmb/avro"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/format/schema"
	"github.com/tidemark-io/tidemark/internal/format/schema/avrotype"
)

// avroConverter turns JSON into the Go values that the library encodes. The library's own reader expects Avro's JSON encoding, in
// which bytes are Latin-1 and times are numbers.
type avroConverter struct {
	parsers map[*avrotype.Type]arrowtext.FixedParser
}

func newAvroEncoder(s *schema.Schema) func(dst, text []byte) ([]byte, error) {
	c := avroConverter{parsers: map[*avrotype.Type]arrowtext.FixedParser{}}
	return func(dst, text []byte) ([]byte, error) {
		parsed, err := arrowtext.ParseJSON(string(text))
		if err != nil {
			return nil, err
		}
		value, err := c.convert(s.AvroType, parsed)
		if err != nil {
			return nil, err
		}
		return s.Avro.AppendEncode(dst, value)
	}
}

func misfit(t *avrotype.Type, v arrowtext.Value) error {
	if v.Kind == arrowtext.Null {
		v.Text = "null"
	}
	return fmt.Errorf("%s is not a valid %s", arrowtext.Quote(v.Text), cmp.Or(t.Logical, t.Name, t.Kind))
}

func (c avroConverter) convert(t *avrotype.Type, v arrowtext.Value) (any, error) {
	switch {
	case t.Kind == "union":
		return c.union(t, v)
	case t.Kind == "null" && v.Kind == arrowtext.Null:
		return nil, nil
	case v.Kind == arrowtext.Null:
	case t.Kind == "record" && v.IsObject(), t.Kind == "map" && v.IsObject():
		return c.object(t, v)
	case t.Kind == "array" && v.Kind == arrowtext.JSON && v.Text[0] == '[':
		elements := []any{}
		for _, member := range v.Members {
			element, err := c.convert(t.Element, member)
			if err != nil {
				return nil, err
			}
			elements = append(elements, element)
		}
		return elements, nil
	case t.Logical == "decimal":
		return decimal(t, v)
	case t.Kind == "int" || t.Kind == "long":
		return c.integer(t, v)
	default:
		if value, ok := scalar(t, v); ok {
			return value, nil
		}
	}
	return nil, misfit(t, v)
}

func (c avroConverter) object(t *avrotype.Type, v arrowtext.Value) (any, error) {
	members := map[string]any{}
	for key, member := range v.Members {
		memberType := t.Element
		if at := slices.IndexFunc(t.Fields, func(f avrotype.Field) bool { return f.Name == key }); at >= 0 {
			memberType = t.Fields[at].Type
		}
		if memberType == nil {
			return nil, fmt.Errorf("%s has no field %s", t.Name, arrowtext.Quote(key))
		}
		value, err := c.convert(memberType, member)
		if err != nil {
			return nil, fmt.Errorf("field %s: %w", arrowtext.Quote(key), err)
		}
		members[key] = value
	}
	for _, f := range t.Fields {
		if _, given := members[f.Name]; given || f.HasDefault {
			continue
		}
		if _, err := c.convert(f.Type, arrowtext.Value{}); err != nil {
			return nil, fmt.Errorf("field %q is required", f.Name)
		}
		members[f.Name] = nil
	}
	return members, nil
}

// union takes an object whose only key names a branch, or a value of the first branch that it fits. Where the other branch is null,
// the plain value is tried first, as that is how it is printed.
func (c avroConverter) union(t *avrotype.Type, v arrowtext.Value) (any, error) {
	type candidate struct {
		branch *avrotype.Type
		value  arrowtext.Value
	}
	var named, plain []candidate
	key, inner := onlyMember(v)
	for i, branch := range t.Branches {
		if key != "" && (key == t.BranchName(i) || key == branch.Name) {
			named = append(named, candidate{branch, inner})
		}
		if (branch.Kind == "null") == (v.Kind == arrowtext.Null) {
			plain = append(plain, candidate{branch, v})
		}
	}
	candidates := slices.Concat(named, plain)
	if t.OnlyBranch() >= 0 {
		candidates = slices.Concat(plain, named)
	}
	var first error
	for _, try := range candidates {
		value, err := c.convert(try.branch, try.value)
		switch {
		case err != nil:
			first = cmp.Or(first, err)
		case try.branch.Kind == "null":
			return nil, nil
		default:
			return map[string]any{cmp.Or(try.branch.Name, try.branch.Kind): value}, nil
		}
	}
	return nil, cmp.Or(first, misfit(t, v))
}

func onlyMember(v arrowtext.Value) (key string, member arrowtext.Value) {
	if !v.IsObject() {
		return "", member
	}
	count := 0
	for key, member = range v.Members {
		count++
		if count > 1 {
			return "", member
		}
	}
	return key, member
}

// integer reads a number, or the text of a date or time.
func (c avroConverter) integer(t *avrotype.Type, v arrowtext.Value) (any, error) {
	temporal := t.TemporalType()
	if v.Kind == arrowtext.JSON || temporal == nil {
		n, err := strconv.ParseInt(v.Text, 10, 64)
		if err != nil || v.Kind != arrowtext.JSON || (t.Kind == "int" && n != int64(int32(n))) {
			return nil, misfit(t, v)
		}
		return n, nil
	}
	if c.parsers[t] == nil {
		c.parsers[t] = arrowtext.NewFixedParser(temporal, arrowtext.Style{Decimal: '.'})
	}
	data, null, err := c.parsers[t](nil, v)
	switch {
	case err != nil:
		return nil, err
	case null:
		return nil, misfit(t, v)
	case temporal.Bytes() == arrow.Int32SizeBytes:
		return int32(binary.LittleEndian.Uint32(data)), nil
	}
	return int64(binary.LittleEndian.Uint64(data)), nil
}

func decimal(t *avrotype.Type, v arrowtext.Value) (any, error) {
	number, ok := new(big.Rat).SetString(v.Text)
	if !ok {
		return nil, misfit(t, v)
	}
	fraction, exact := number.FloatPrec()
	whole := strings.TrimLeft(new(big.Int).Quo(number.Num(), number.Denom()).String(), "-0")
	if !exact || fraction > t.Scale || len(whole) > t.Precision-t.Scale {
		return nil, fmt.Errorf("%s does not fit a decimal of precision %d and scale %d", arrowtext.Quote(v.Text), t.Precision, t.Scale)
	}
	return number, nil
}

func scalar(t *avrotype.Type, v arrowtext.Value) (_ any, ok bool) {
	text := v.Kind == arrowtext.String
	switch {
	case t.Logical == "duration":
		return parseDuration(v.Text)
	case t.Kind == "string", t.Logical == "uuid":
		return v.Text, text
	case t.Kind == "enum":
		return v.Text, text && slices.Contains(t.Symbols, v.Text)
	case t.Kind == "boolean":
		return v.Text == "true", !text && (v.Text == "true" || v.Text == "false")
	case t.Kind == "bytes", t.Kind == "fixed":
		data, err := base64.StdEncoding.DecodeString(v.Text)
		return data, text && err == nil && (t.Kind == "bytes" || len(data) == t.Size)
	case t.Kind == "float", t.Kind == "double":
		bits := 64
		if t.Kind == "float" {
			bits = 32
		}
		f, err := strconv.ParseFloat(v.Text, bits)
		return f, err == nil && (!text || math.IsNaN(f) || math.IsInf(f, 0))
	}
	return nil, false
}

var isoDuration = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^P(?:(\d+)Y)?(?:(\d+)M)?(?:(\d+)D)?(?:T(?:(\d+)H)?(?:(\d+)M)?(?:(\d+(?:\.\d{1,3})?)S)?)?$`)
})

func parseDuration(text string) (avro.Duration, bool) {
	parts := isoDuration().FindStringSubmatch(text)
	if parts == nil {
		return avro.Duration{}, false
	}
	part := func(i int) float64 {
		n, _ := strconv.ParseFloat(parts[i], 64) // zero if it is absent
		return n
	}
	months, days, ms := 12*part(1)+part(2), part(3), math.Round(1000*(3600*part(4)+60*part(5)+part(6)))
	return avro.Duration{Months: uint32(months), Days: uint32(days), Milliseconds: uint32(ms)}, max(months, days, ms) <= math.MaxUint32
}
