package storecatalog

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/tidemark-io/tidemark/internal/engine/storeretry"
	"github.com/tidemark-io/tidemark/objstore"
)

// position orders saves. Each recovery begins a generation; within one, the sequence is the version of the marker pair.
type position struct {
	Generation uint64 `json:"generation"`
	Sequence   uint64 `json:"sequence"`
}

func (p position) compare(other position) int {
	return cmp.Or(cmp.Compare(p.Generation, other.Generation), cmp.Compare(p.Sequence, other.Sequence))
}

// segment is one saved object: entries from an index to another, both inclusive, or a snapshot.
type segment struct {
	position
	from, to uint64
	info     objstore.Info
}

func (s segment) isSnapshot() bool { return s.from == 0 }

func (s segment) name() string {
	return fmt.Sprintf("%s%020d-%020d-%020d-%020d", logDir, s.Generation, s.Sequence, s.from, s.to)
}

// parseSegment is the inverse of [segment.name] without logDir. Every save parses all names, for which fmt is too slow.
func parseSegment(name string) (s segment, isSegment bool) {
	const digits = 20
	texts := strings.Split(name, "-")
	numbers := [...]*uint64{&s.Generation, &s.Sequence, &s.from, &s.to}
	if len(texts) != len(numbers) {
		return s, false
	}
	for i, text := range texts {
		number, err := strconv.ParseUint(text, 10, 64)
		if err != nil || len(text) != digits {
			return s, false
		}
		*numbers[i] = number
	}
	return s, s.from <= s.to
}

// listing is the segments of one cluster, oldest save first.
type listing []segment

// list returns all segments, and scans any history of deleted ones. See [Lister].
func list(ctx context.Context, store objstore.Store, cluster string) (listing, error) {
	objects, err := objstore.ListAll(ctx, storeretry.Resuming(store.List), clusterPrefix(cluster)+logDir)
	return segmentsOf(objects, cluster), err
}

// segmentsOf picks a cluster's segments from any objects.
func segmentsOf(objects []objstore.Info, cluster string) listing {
	prefix := clusterPrefix(cluster) + logDir
	var all listing
	for _, info := range objects {
		if s, isSegment := parseSegment(strings.TrimPrefix(info.Key, prefix)); isSegment {
			s.info = info
			all = append(all, s)
		}
	}
	slices.SortFunc(all, func(a, b segment) int { return a.compare(b.position) })
	return all
}

// newest returns the last save, or the zero segment.
func (l listing) newest() segment {
	if len(l) == 0 {
		return segment{}
	}
	return l[len(l)-1]
}

// chain returns the snapshot of a generation that reaches furthest, and the segments that continue it. They may overlap,
// because nodes save concurrently. It is empty if the generation has no snapshot.
func (l listing) chain(generation uint64) listing {
	var base *segment
	var rest listing
	for _, s := range l {
		switch {
		case s.Generation != generation:
		case !s.isSnapshot():
			rest = append(rest, s)
		case base == nil || s.to >= base.to:
			base = &s
		}
	}
	if base == nil {
		return nil
	}
	slices.SortStableFunc(rest, func(a, b segment) int { return cmp.Compare(a.from, b.from) })
	chain := listing{*base}
	for _, s := range rest {
		reach := chain.newest().to
		if s.from <= reach+1 && s.to > reach {
			chain = append(chain, s)
		}
	}
	return chain
}

// obsolete returns the keys to delete once another snapshot was saved: all that the newest listed snapshot replaces. That one
// stays, in case the next is damaged.
func (l listing) obsolete() []string {
	chain := l.chain(l.newest().Generation)
	if len(chain) == 0 {
		return nil
	}
	var keys []string
	kept := chain[0]
	for _, s := range l {
		if s.Generation < kept.Generation || (s.Sequence < kept.Sequence && s.to <= kept.to) {
			keys = append(keys, s.info.Key)
		}
	}
	return keys
}
