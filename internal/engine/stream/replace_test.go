package stream

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/engine/stream/format"
	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
	"github.com/tidemark-io/tidemark/objstore"
)

// withoutOld removes the records whose payload begins with "old". A required one becomes "gap".
func withoutOld(r format.Record, _ int64, required bool) ([]byte, error) {
	switch {
	case !bytes.HasPrefix(r.Payload, []byte("old")):
		return r.Payload, nil
	case required:
		return []byte("gap"), nil
	}
	return nil, nil
}

// mixed appends three old records and a new one to each stream and uploads them, so many times. It returns the new ones.
func (p *process) mixed(uploads int, streams ...*Stream) (kept []string) {
	for range uploads {
		kept = append(kept, fmt.Sprint("new", streams[0].Next()+3))
		for _, s := range streams {
			for _, kind := range []string{"old", "old", "old", "new"} {
				p.c.append(s, fmt.Sprint(kind, s.Next()))
			}
		}
		require.NoError(p.c, p.Upload(p.c.Context()))
	}
	return kept
}

// collectGarbage deletes what was replaced or never committed, and returns the bytes of all objects that are left.
func (p *process) collectGarbage() string {
	c := p.c
	for _, wait := range []time.Duration{c.config.CompactPrepareTTL, c.config.GCGrace} {
		c.pass(wait + time.Minute)
		require.NoError(c, p.Clean(c.Context()))
	}
	var all strings.Builder
	for _, store := range []objstore.Store{c.wal.Open(), c.data.Open()} {
		for object, err := range objstore.Objects(c.Context(), store.List, "") {
			require.NoError(c, err)
			data, err := store.Get(c.Context(), object.Key)
			require.NoError(c, err)
			all.Write(data)
		}
	}
	return all.String()
}

func TestReplacedRecordsLeaveTheCachesAndTheStore(t *testing.T) {
	for name, fill := range map[string]func(p *process, s *Stream) []string{
		"own objects": func(p *process, s *Stream) []string { return p.mixed(3, s) },
		"a composite": func(p *process, s *Stream) []string {
			p.compact.config.minorBytes = 1
			kept := p.mixed(3, s)
			require.NoError(p.c, p.Compact(p.c.Context()))
			require.True(p.c, p.c.catalog.View().StreamObjects(s.ID())[0].Attributes.IsComposite())
			return kept
		},
		"the write-ahead log": func(p *process, s *Stream) []string {
			p.c.append(s, "old")
			p.c.append(s, "new")
			return []string{"new"}
		},
		"shared objects": func(p *process, s *Stream) (kept []string) {
			other := p.stream()
			for range 3 {
				p.c.appendMany(other, 1)
				kept = append(kept, p.mixed(1, s)...)
			}
			return kept
		},
	} {
		t.Run(name, func(t *testing.T) {
			runCluster(t, func(c *cluster) {
				p := c.start(1)
				s := p.stream()
				kept := fill(p, s)
				require.NoError(c, s.Replace(c.Context(), s.Confirm(), withoutOld))
				require.Equal(c, kept, c.rows(s))
				require.Len(c, c.catalog.View().StreamObjects(s.ID()), 1)
				require.NotContains(c, p.collectGarbage(), "old")

				c.append(s, "last")
				require.Equal(c, append(kept, "last"), c.rows(s))
			})
		})
	}
}

func TestAnObjectIsRewrittenOnlyFromItsFirstChange(t *testing.T) {
	runCluster(t, func(c *cluster) {
		c.config.ObjectBlockSize = 1
		p := c.start(1)
		s := p.stream()
		for _, payload := range []string{"a", "b", "old", "c", "old"} {
			c.append(s, payload)
		}
		require.NoError(c, s.Replace(c.Context(), s.Confirm(), withoutOld))
		require.Equal(c, []string{"a", "b", "c", "gap"}, c.rows(s))

		before := c.catalog.View().Index()
		require.NoError(c, s.Replace(c.Context(), s.Confirm(), withoutOld))
		require.Equal(c, before, c.catalog.View().Index(), "nothing changes, so nothing is written")

		err := s.Replace(c.Context(), s.Confirm(), func(format.Record, int64, bool) ([]byte, error) { return nil, nil })
		require.ErrorIs(c, err, errRequiredRemoved)
		require.ErrorIs(c, s.Replace(c.Context(), s.Confirm()+1, withoutOld), ErrOffsetOutOfRange)
		require.Equal(c, []string{"a", "b", "c", "gap"}, c.rows(s))
	})
}

func TestAnnouncedStreamsLeaveSharedObjectsInOneSplit(t *testing.T) {
	runCluster(t, func(c *cluster) {
		p := c.start(1)
		first, second, stays, alsoStays := p.stream(), p.stream(), p.stream(), p.stream()
		kept := p.mixed(2, first, second, stays, alsoStays)
		p.mixed(1, stays, alsoStays)
		kept = append(kept, p.mixed(1, first, second, stays, alsoStays)...)
		untouched := c.rows(stays)
		sets := func() []catalog.StreamSetState { return slices.Collect(c.catalog.View().StreamSets()) }

		second.ExpectReplace(second.Confirm())
		require.NoError(c, first.Replace(c.Context(), first.Confirm(), withoutOld))
		shared := sets()
		require.Len(c, shared, 1)
		require.Empty(c, c.catalog.View().StreamObjects(stays.ID()))
		require.NoError(c, second.Replace(c.Context(), second.Confirm(), withoutOld))
		require.Equal(c, shared, sets())
		require.Equal(c, kept, c.rows(second))
		require.NoError(c, stays.Close(c.Context()))
		require.Equal(c, untouched, c.rows(p.reopen(stays.ID())))
	})
}

func TestAStreamThatReturnsIsNotServedWhatAnotherNodeReplaced(t *testing.T) {
	runCluster(t, func(c *cluster) {
		home, away := c.start(1), c.start(2)
		s := home.stream()
		kept := home.mixed(2, s, home.stream())
		require.NoError(c, s.Close(c.Context()))
		s = away.reopen(s.ID())
		require.NoError(c, s.Replace(c.Context(), s.Confirm(), withoutOld))
		require.NoError(c, s.Close(c.Context()))
		require.Equal(c, kept, c.rows(home.reopen(s.ID())))
	})
}

func TestAReaderContinuesInTheReplacedRecords(t *testing.T) {
	for stop := range int64(11) {
		runCluster(t, func(c *cluster) {
			p := c.start(1)
			s := p.stream()
			kept := p.mixed(3, s)
			require.NoError(c, s.Close(c.Context()))
			s = p.reopen(s.ID())
			read := func(at int64) format.Record {
				f, err := s.Fetch(c.Context(), FetchRequest{Start: at, End: math.MaxInt64, MaxBytes: 1})
				require.NoError(c, err)
				return f.Records[0]
			}
			for at := range stop + 1 {
				read(at)
			}
			require.NoError(c, s.Replace(c.Context(), s.Confirm(), withoutOld))
			require.Equal(c, kept[(stop+1)/4], string(read(stop+1).Payload))
		})
	}
}

func TestMergesLeaveAStreamAloneWhileItIsReplaced(t *testing.T) {
	runCluster(t, func(c *cluster) {
		p := c.start(1)
		s := p.stream()
		kept := p.mixed(3, s)
		require.NoError(c, s.Replace(c.Context(), s.Confirm(), func(r format.Record, from int64, required bool) ([]byte, error) {
			require.NoError(c, p.Compact(c.Context()))
			require.Len(c, c.rows(s), 12)
			return withoutOld(r, from, required)
		}))
		require.Equal(c, kept, c.rows(s))
	})
}

func TestTrimmedRecordsAreNotShownToTheFilter(t *testing.T) {
	runCluster(t, func(c *cluster) {
		p := c.start(1)
		s := p.stream()
		p.mixed(3, s)
		require.NoError(c, s.Trim(c.Context(), 6))
		var shown []int64
		require.NoError(c, s.Replace(c.Context(), 7, func(r format.Record, from int64, required bool) ([]byte, error) {
			shown = append(shown, r.Base)
			return withoutOld(r, from, required)
		}))
		require.Equal(c, []int64{6, 7}, shown)
		f, err := s.Fetch(c.Context(), FetchRequest{Start: 6, End: 9, MaxBytes: 100})
		require.NoError(c, err)
		require.Equal(c, []string{"new7", "old8"}, []string{string(f.Records[0].Payload), string(f.Records[1].Payload)})
	})
}

func TestGapsStayWithinWhatARecordCanCover(t *testing.T) {
	runCluster(t, func(c *cluster) {
		p := c.start(1)
		s, other := p.stream(), p.stream()
		for range 7 {
			c.appendMany(other, 1)
			_, err := s.Append(c.Context(), 1<<30-1, []byte("old"))
			require.NoError(c, err)
		}
		c.appendMany(other, 1)
		c.append(s, "new")
		require.NoError(c, s.Replace(c.Context(), s.Confirm(), withoutOld))
		require.Equal(c, []string{"gap", "gap", "gap", "new"}, c.rows(s))
	})
}

// rebuiltRows returns the payloads of a stream according to metadata that is made from the bucket alone.
func (c *cluster) rebuiltRows(id catalog.StreamID) (rows []string) {
	data := c.data.Open()
	made, err := Rebuild(c.Context(), RebuildOptions{WAL: c.wal.Open(), Data: data, Node: 1})
	require.NoError(c, err)
	var records []format.Record
	read := func(object catalog.ObjectID, ranges ...catalog.Range) {
		for _, copied := range made.Copies {
			if copied.To == object {
				object = copied.From
			}
		}
		b, err := data.Get(c.Context(), format.DataKey(format.DefaultNamespace, object))
		require.NoError(c, err)
		_, all, err := format.DecodeObject("", b)
		require.NoError(c, err)
		for _, r := range ranges {
			records = append(records, slices.DeleteFunc(slices.Clone(all), func(found format.Record) bool {
				return r.Stream != id || found.Stream != id || found.Base < r.Start || found.Base >= r.End
			})...)
		}
	}
	for _, o := range made.Objects {
		read(o.Object, catalog.Range{Stream: o.Stream, Start: o.Start, End: o.End})
	}
	for _, set := range made.Sets {
		read(set.Object, set.Ranges...)
	}
	slices.SortFunc(records, func(a, b format.Record) int { return int(a.Base - b.Base) })
	for _, r := range records {
		rows = append(rows, string(r.Payload))
	}
	return rows
}

func TestARebuildKeepsAReplacementWhoseSharedSourceIsStillNeeded(t *testing.T) {
	runCluster(t, func(c *cluster) {
		p := c.start(1)
		s, trimmed := p.stream(), p.stream()
		kept := p.mixed(2, s, trimmed)
		require.NoError(c, trimmed.Trim(c.Context(), 4))
		require.NoError(c, s.Replace(c.Context(), s.Confirm(), withoutOld))
		p.close()
		require.Equal(c, kept, c.rebuiltRows(s.ID()))
	})
}

func TestACrashAtAnyStepLeavesAReplacedPrefix(t *testing.T) {
	died := errors.New("the process is dead")
	for steps, done := 0, false; !done; steps++ {
		runCluster(t, func(c *cluster) {
			p := c.start(1)
			p.compact.config.replaceBytes = 1
			s, other := p.stream(), p.stream()
			kept := slices.Concat(p.mixed(1, s), p.mixed(2, s, other), p.mixed(1, s))
			all, others := c.rows(s), c.rows(other)

			allowance := faultstore.NewAllowance(steps)
			step := func(string) error {
				if allowance.Inject(faultstore.Op{}).Err != nil {
					return died
				}
				return nil
			}
			p.data.SetInjector(faultstore.When(faultstore.Writes, func(faultstore.Op) faultstore.Fault {
				return faultstore.Fault{Err: step("")}
			}))
			ctx, kill := context.WithCancel(c.Context())
			defer kill()
			p.catalog.setAround(func(_ string, do func() error) error {
				if step("") == nil {
					if err := do(); step("") == nil {
						return err
					}
				}
				kill()
				return died
			})
			done = s.Replace(ctx, s.Confirm(), withoutOld) == nil
			p.kill()

			p = c.start(1)
			s = p.reopen(s.ID())
			requirePrefixReplaced := func(rows []string) (replaced int) {
				for replaced < len(kept) && rows[replaced] == kept[replaced] {
					replaced++
				}
				require.Equal(c, slices.Concat(kept[:replaced], all[4*replaced:]), rows, "after %d steps", steps)
				return replaced
			}
			replaced := requirePrefixReplaced(c.rows(s))
			require.GreaterOrEqual(c, requirePrefixReplaced(c.rebuiltRows(s.ID())), replaced)
			require.Equal(c, others, c.rows(p.reopen(other.ID())))

			require.NoError(c, s.Replace(c.Context(), s.Confirm(), withoutOld))
			require.Equal(c, kept, c.rows(s))
			require.Equal(c, kept, c.rebuiltRows(s.ID()))
			require.Equal(c, 6, strings.Count(p.collectGarbage(), "old"), "those of the other stream")
		})
	}
}
