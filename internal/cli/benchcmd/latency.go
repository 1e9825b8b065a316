package benchcmd

import (
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// Micros formats microseconds as a duration.
func Micros(us int64) string {
	return (time.Duration(us) * time.Microsecond).String()
}

// NewLatencies returns a histogram of microseconds up to a minute.
func NewLatencies() *hdrhistogram.Histogram {
	return hdrhistogram.New(1, int64(time.Minute/time.Microsecond), 3)
}

// LatencyOf returns the time since began in the unit and range of newLatencies.
func LatencyOf(began time.Time) int64 {
	return max(min(time.Since(began), time.Minute).Microseconds(), 1)
}
