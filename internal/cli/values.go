package cli

import (
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/pflag"

	"github.com/tidemark-io/tidemark/internal/base/units"
)

// SizeVar adds a flag that takes a number of bytes, with the units of [units.ParseSize].
func SizeVar[N int | int32 | int64](flags *pflag.FlagSet, value *N, name string, byDefault N, doc string) {
	*value = byDefault
	flags.Var(sizeValue[N]{value}, name, doc)
}

type sizeValue[N int | int32 | int64] struct{ bytes *N }

// Set parses the flag's text.
func (v sizeValue[N]) Set(text string) error {
	n, err := units.ParseSize(text)
	if err != nil {
		return err
	}
	if int64(N(n)) != n {
		return errors.New("expected less than 2GiB")
	}
	*v.bytes = N(n)
	return nil
}

// String returns the value for the help.
func (v sizeValue[N]) String() string { return units.FormatSize(int64(*v.bytes)) }

// Type returns the value's name for the help.
func (sizeValue[N]) Type() string { return "SIZE" }

// DurationVar adds a flag that takes a duration, with the units of [units.ParseDuration].
func DurationVar(flags *pflag.FlagSet, value *time.Duration, name string, byDefault time.Duration, doc string) {
	*value = byDefault
	flags.Var((*durationValue)(value), name, doc)
}

type durationValue time.Duration

// Set parses the flag's text.
func (v *durationValue) Set(text string) error {
	if n, err := strconv.ParseInt(text, 10, 64); err == nil && n > 0 { // no name ending in .ms says what it counts
		return fmt.Errorf("expected a unit, as in %dms, %[1]ds or %[1]dd", n)
	}
	d, err := units.ParseDuration(text)
	*v = durationValue(d)
	return err
}

// String returns the value for the help, where pflag leaves out a default of "0".
func (v *durationValue) String() string {
	if *v == 0 {
		return "0"
	}
	return units.FormatDuration(time.Duration(*v))
}

// Type returns the value's name for the help.
func (*durationValue) Type() string { return "DURATION" }
