package main

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestALatencyBelongsToThePhaseInWhichItsRecordWasDue(t *testing.T) {
	s := samples{rate: 2}
	s.set(2, 1100*time.Millisecond)
	s.set(0, 10*time.Millisecond)
	s.set(1, 3*time.Second)
	require.Equal(t, []time.Duration{10 * time.Millisecond, 2500 * time.Millisecond}, s.between(0, time.Second))
	require.Equal(t, []time.Duration{100 * time.Millisecond}, s.between(time.Second, time.Minute))
}
