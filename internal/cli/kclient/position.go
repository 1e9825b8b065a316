package kclient

import "time"

// Time returns the time that a place stands for, if it is one.
func (p Place) Time() (time.Time, bool) { return time.UnixMilli(p.n), p.Kind == atTime }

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
