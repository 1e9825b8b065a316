package kclient

import (
	"time"

	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Time returns the time that a place stands for, if it is one.
func (p Place) Time() (time.Time, bool) { return time.UnixMilli(p.n), p.Kind == atTime }

// Protocol returns the place as the table service takes it.
func (p Place) Protocol() protocol.Place {
	switch p.Kind {
	case atOffset:
		return protocol.Place{Offset: &p.n}
	case atTime:
		return protocol.Place{Timestamp: &p.n}
	case AtEnd, beforeEnd:
		return protocol.Place{BeforeEnd: &p.n}
	}
	return protocol.Place{}
}

// Within returns the offset of a place that is no time, in a log from start to end. An explicit offset is returned as it is.
func (p Place) Within(start, end int64) int64 {
	switch p.Kind {
	case AtStart:
		return start
	case atOffset:
		return p.n
	case beforeEnd:
		return max(start, end-p.n)
	}
	return end
}
