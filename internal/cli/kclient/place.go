package kclient

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/base/units"
	"github.com/tidemark-io/tidemark/internal/cli"
)

// Place is where a reader begins or ends, or where a group is set to. All commands accept the same words.
type Place struct {
	Kind placeKind
	n    int64 // an offset, a count of records, or milliseconds since 1970
}

type placeKind int

// The kinds of place.
const (
	AtStart   placeKind = 1
	AtEnd     placeKind = 2
	atOffset  placeKind = 3
	beforeEnd placeKind = 4 // n records before the end
	atTime    placeKind = 5 // the first record at or after it
)

// PlaceHelp says what a PLACE may be, for help texts.
const PlaceHelp = `A PLACE is ` + placeWords

// placeWords are the ways to write a place.
const placeWords = `start or earliest, end or latest, an offset (4711), a number of records before the end (-10), an age
(-1h, -7d), now, a time (2026-01-31, 08:00Z, 2026-01-31T08:00:00+0100; local unless it names a zone) or milliseconds
since 1970 (@1769846400000). A time stands for the first record that is not older.`

// ParsePlace reads the value of a flag that takes a place.
func ParsePlace(c *cobra.Command, flag, word string, now time.Time) (Place, error) {
	switch word {
	case "start", "earliest", "beginning":
		return Place{Kind: AtStart}, nil
	case "end", "latest":
		return Place{Kind: AtEnd}, nil
	}
	if n, err := strconv.ParseInt(word, 10, 64); err == nil {
		if n < 0 {
			return Place{Kind: beforeEnd, n: -n}, nil
		}
		return Place{Kind: atOffset, n: n}, nil
	}
	if t, err := units.ParseTime(word, now); err == nil {
		return Place{Kind: atTime, n: max(t.UnixMilli(), 0)}, nil // negative times are special in the protocol
	} else if !errors.Is(err, units.ErrNotATime) {
		return Place{}, cli.Usagef(c, "--%s: %v", flag, err)
	}
	return Place{}, cli.Usagef(c, "--%s cannot be %q: it is %s", flag, word, strings.ReplaceAll(placeWords, "\n", " "))
}

// Resolve turns a place into an offset in each partition. An explicit offset is used as it is, even outside of the
// readable range; every other place resolves to an offset inside it.
func (p Place) Resolve(ctx context.Context, kc *kgo.Client, topic string, readable map[int32]extent) (map[int32]int64, error) {
	out := make(map[int32]int64, len(readable))
	for partition, e := range readable {
		switch p.Kind {
		case AtStart:
			out[partition] = e.Start
		case AtEnd:
			out[partition] = e.End
		case atOffset:
			out[partition] = p.n
		case beforeEnd:
			out[partition] = max(e.Start, e.End-p.n)
		}
	}
	if p.Kind != atTime {
		return out, nil
	}
	found, err := listOffsets(ctx, kc, topic, slices.Sorted(maps.Keys(readable)), p.n, false)
	if err != nil {
		return nil, err
	}
	for partition, e := range readable {
		out[partition] = e.End
		if at := found[partition]; at >= 0 {
			out[partition] = min(max(at, e.Start), e.End)
		}
	}
	return out, nil
}

// CheckOffset refuses an offset that no partition has reached, instead of waiting for it silently.
func CheckOffset(topic string, p Place, readable map[int32]extent) error {
	if p.Kind != atOffset {
		return nil
	}
	var furthest int64
	for _, e := range readable {
		furthest = max(furthest, e.End)
	}
	if p.n > furthest && p.n >= 1e9 {
		return fmt.Errorf("topic %q: offset %d is beyond the end, which is %d; a time is written as @MILLISECONDS", topic, p.n, furthest)
	}
	if p.n > furthest {
		return fmt.Errorf("topic %q: offset %d is beyond the end, which is %d", topic, p.n, furthest)
	}
	return nil
}
