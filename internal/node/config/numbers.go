package config

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"reflect"
	"strconv"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/units"
	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/service/backend"
)

// None is in the field of a number that was set to 0 although its default is another, since a zero field stands for the default.
const None = -1

// Defaults that are no amounts. Their fields stay zero, and the subsystem decides.
const (
	automatic = -1
	unlimited = math.MaxInt32
)

type integer interface {
	~int | ~int16 | ~int32 | ~int64
}

// number says how a count, a size or a duration is written, and how it is kept in its field.
type number struct {
	kind             Kind
	def, least, most int64
	parse            func(string) (int64, error)
	format           func(int64) string

	unit          int64 // of the field, for one that is written
	zeroIsLiteral bool
	kafkaType     topicconfig.Type
	inForce       func(Server) int64 // may be nil
}

// option is something that few numbers need.
type option func(*number)

// zeroIsLiteral makes a zero field mean 0, and not the default.
func zeroIsLiteral(n *number) { n.zeroIsLiteral = true }

// countsOf is for a duration that is written as a count of some unit.
func countsOf(unit time.Duration) option { return func(n *number) { n.unit = int64(unit) } }

// describedAs gives DescribeConfigs Kafka's type where it is not that of the field.
func describedAs(t topicconfig.Type) option { return func(n *number) { n.kafkaType = t } }

// inForce gives DescribeConfigs the value that the subsystem derives from the field.
func inForce(value func(Server) int64) option { return func(n *number) { n.inForce = value } }

func numberKey[T integer](name string, field func(*Server) *T, def, least int64, doc string, options ...option) key {
	bits := min(reflect.TypeFor[T]().Bits(), 32)
	most := int64(1)<<(bits-1) - 1
	parse := func(text string) (int64, error) {
		v, err := strconv.ParseInt(text, 10, bits)
		if err != nil {
			return 0, fmt.Errorf("expected a whole number up to %d", most)
		}
		return v, nil
	}
	format := func(v int64) string { return strconv.FormatInt(v, 10) }
	n := number{kind: Number, def: def, least: least, most: most, parse: parse, format: format, kafkaType: topicconfig.Int}
	return keyOf(name, field, n, doc, options)
}

func sizeKey[T int32 | int64](name string, field func(*Server) *T, def, least, most int64, doc string, options ...option) key {
	n := number{kind: Size, def: def, least: least, most: most, parse: units.ParseSize, format: units.FormatSize, kafkaType: topicconfig.Long}
	if most <= math.MaxInt32 {
		n.kafkaType = topicconfig.Int
	}
	return keyOf(name, field, n, doc, options)
}

func durationKey(name string, field func(*Server) *time.Duration, def, least time.Duration, doc string, options ...option) key {
	n := number{kind: Duration, def: int64(def), least: int64(least), most: math.MaxInt64, kafkaType: topicconfig.Long}
	n.parse = func(text string) (int64, error) {
		if def == automatic && text == "-1" { // and not -1 ms
			return automatic, nil
		}
		v, err := units.ParseDuration(text)
		return int64(v), err
	}
	n.format = func(v int64) string {
		if def == automatic && v == automatic {
			return "-1"
		}
		return units.FormatDuration(time.Duration(v))
	}
	return keyOf(name, field, n, doc, options)
}

func keyOf[T integer](name string, field func(*Server) *T, n number, doc string, options []option) key {
	n.unit = 1
	for _, apply := range options {
		apply(&n)
	}
	k := newKey(name, n.kind, doc, func(s *Server, text string) error {
		v, err := n.read(text)
		*field(s) = T(n.toField(v))
		return err
	}, func(s *Server) string { return n.format(n.fromField(int64(*field(s)))) }, n.format(n.def))
	k.fill = func(s *Server) {
		if *field(s) == 0 && !n.zeroIsLiteral {
			*field(s) = T(n.toField(n.def))
		}
	}
	k.describe = func(s Server) backend.ServerConfig {
		value, def := n.fromField(int64(*field(&s))), n.def
		if n.inForce != nil {
			value = n.inForce(s)
			*field(&s) = 0
			def = n.inForce(s)
		}
		return backend.ServerConfig{Value: n.formatForKafka(value), Default: n.formatForKafka(def), Type: n.kafkaType}
	}
	return k
}

// read parses a value and checks its bounds.
func (n number) read(text string) (int64, error) {
	v, err := n.parse(text)
	switch {
	case err != nil || v == n.def:
		return v, err
	case v > n.most:
		return 0, fmt.Errorf("expected at most %s", n.format(n.most))
	case v < n.least && n.def == automatic:
		return 0, fmt.Errorf("expected at least %s, or -1", n.format(n.least))
	case v < n.least:
		return 0, fmt.Errorf("expected at least %s", n.format(n.least))
	}
	return v, nil
}

func (n number) toField(v int64) int64 {
	switch {
	case v == n.def && (v == automatic || v == unlimited):
		return 0
	case v == 0 && n.def != 0 && !n.zeroIsLiteral:
		return None
	}
	return min(v, math.MaxInt64/n.unit) * n.unit // a duration ends at 292 years
}

func (n number) fromField(v int64) int64 {
	switch {
	case v == 0 && !n.zeroIsLiteral:
		return n.def
	case v == None:
		return 0
	}
	return v / n.unit
}

func (n number) formatForKafka(v int64) string {
	if n.kind == Duration && v != math.MaxInt64 {
		v = time.Duration(v).Milliseconds()
	}
	return strconv.FormatInt(v, 10)
}

// ratioKey is a ratio from 0 to 1, whose default is not 0.
func ratioKey(name string, field func(*Server) *float64, def float64, doc string) key {
	show := func(v float64) string { return strconv.FormatFloat(max(v, 0), 'g', -1, 64) }
	k := newKey(name, Ratio, doc, func(s *Server, text string) error {
		v, err := strconv.ParseFloat(text, 64)
		if err != nil || math.IsNaN(v) || v < 0 || v > 1 {
			return errors.New("expected a number from 0 to 1")
		}
		*field(s) = cmp.Or(v, None)
		return nil
	}, func(s *Server) string { return show(*field(s)) }, show(def))
	k.fill = func(s *Server) { *field(s) = cmp.Or(*field(s), def) }
	return k
}
