package cluster

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/clock"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/tagcall"
)

// Clocks returns the clocks of the other registered nodes. It returns none if m is nil.
func (m *Member) Clocks() (sources []clock.Source) {
	if m == nil {
		return nil
	}
	for b := range m.o.Meta.View().Brokers() {
		if b.ID == m.o.Env.NodeID {
			continue
		}
		read := func(ctx context.Context) (time.Time, error) {
			if !b.Alive() {
				return time.Time{}, clock.ErrDown
			}
			return m.askForTime(ctx, b.ID)
		}
		sources = append(sources, clock.Source{Name: fmt.Sprint("node ", b.ID), Read: read})
	}
	return sources
}

func (m *Member) askForTime(ctx context.Context, node int32) (time.Time, error) {
	var ms *int64
	if err := tagcall.Call(ctx, m.o.Peers.At(node), kafkaext.ClockTag, nil, &ms); err != nil {
		return time.Time{}, err
	}
	if ms == nil { // releases before 0.9.0 ignore the tag
		return time.Time{}, clock.ErrNoClock
	}
	return time.UnixMilli(*ms), nil
}

func (m *Member) tellTime() []byte {
	return strconv.AppendInt(nil, m.o.Env.Clock.Machine().UnixMilli(), 10)
}
