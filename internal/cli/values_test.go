package cli

import (
	"testing"
	"time"

	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"
)

func TestFlagsTakeUnitsAndADurationNeedsOne(t *testing.T) {
	var age time.Duration
	var size int32
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	DurationVar(flags, &age, "age", 0, "")
	SizeVar(flags, &size, "size", 0, "")
	require.NoError(t, flags.Parse([]string{"--age", "2d", "--size", "1Mi"}))
	require.Equal(t, 48*time.Hour, age)
	require.EqualValues(t, 1<<20, size)
	require.ErrorContains(t, flags.Set("age", "86400"), "expected a unit, as in 86400ms, 86400s")
	require.ErrorContains(t, flags.Set("size", "2Gi"), "expected less than 2GiB")
}
