package convert

import (
	"bytes"
	"cmp"
	"strconv"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
)

// Order is the place of a change event among all changes of its database. It is zero if the event does not say.
//
// The time comes first, because a restored or upgraded database can start its log again.
type Order struct {
	TimeMs int64 `json:"ms"`
	// File and Position are MySQL's place in the binlog. Position is also PostgreSQL's LSN or Oracle's SCN.
	File     int64 `json:"file,omitempty"`
	Position int64 `json:"position,omitempty"`
}

// Before reports whether o is known to be earlier than other.
func (o Order) Before(other Order) bool {
	return o != Order{} && cmp.Or(cmp.Compare(o.TimeMs, other.TimeMs), cmp.Compare(o.File, other.File), cmp.Compare(o.Position, other.Position)) < 0
}

// PrecedesInLog reports whether o has a lower log position than other, and no later time.
func (o Order) PrecedesInLog(other Order) bool {
	return o.Position > 0 && o.TimeMs <= other.TimeMs && cmp.Or(cmp.Compare(o.File, other.File), cmp.Compare(o.Position, other.Position)) < 0
}

// maxClockStepMs tells a clock that was set back from a restore of the database, after which positions begin again.
const maxClockStepMs = 60 * 60 * 1000

// contradicts reports whether the times of two events give another order than their log positions, as when a clock is set back.
func (o Order) contradicts(other Order) bool {
	inLog := cmp.Or(cmp.Compare(o.File, other.File), cmp.Compare(o.Position, other.Position))
	laterMs := o.TimeMs - other.TimeMs
	if o.Position == 0 || other.Position == 0 {
		return false
	}
	return (inLog > 0 && laterMs < 0) || (inLog < 0 && laterMs > 0 && laterMs <= maxClockStepMs)
}

// set takes one member of an event's source. A value that is no number counts as absent.
func (o *Order) set(name string, text func() string) {
	var to *int64
	switch name {
	case "ts_ms":
		to = &o.TimeMs
	case "file":
		to = &o.File
	case "lsn", "pos", "scn":
		to = &o.Position
	default:
		return
	}
	value := text()
	if name == "file" { // as in binlog.000042
		value = value[strings.LastIndexByte(value, '.')+1:]
	}
	if n, err := strconv.ParseUint(value, 10, 63); err == nil {
		*to = int64(n)
	}
}

func orderOfJSON(source []byte) (o Order) {
	members(source, func(name, value []byte) bool {
		o.set(string(name), func() string { return string(bytes.Trim(value, `"`)) })
		return true
	})
	return o
}

func orderOfRow(sources arrow.Array, row int) (o Order) {
	source, ok := sources.(*array.Struct)
	if !ok || source.IsNull(row) {
		return o
	}
	fields := source.DataType().(*arrow.StructType)
	for i := range source.NumField() {
		o.set(fields.Field(i).Name, func() string { return source.Field(i).ValueStr(row) })
	}
	return o
}
