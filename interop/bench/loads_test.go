package main

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestTheMeanShareIsGeometricAndLeavesOutTLS(t *testing.T) {
	chosen, err := chooseLoads("java,bulk,tls")
	require.NoError(t, err)
	results := loadResults{}
	for i, cpu := range []time.Duration{25, 100, 900} {
		for _, round := range []time.Duration{1, cpu, 5000} {
			results.add(chosen[i], "ours", measurement{usage: usage{cpu: round}, records: 1})
		}
		results.add(chosen[i], "theirs", measurement{usage: usage{cpu: 200}, records: 2})
	}
	mean, count := results.meanShare(chosen, "ours", "theirs")
	require.InDelta(t, 50, mean, 1e-9)
	require.Equal(t, 2, count)
}

func TestAnUnknownLoadIsRefused(t *testing.T) {
	_, err := chooseLoads("java,cobol")
	require.ErrorContains(t, err, `no load is called "cobol"`)
}
