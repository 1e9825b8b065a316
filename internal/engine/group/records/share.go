package records

import (
	"encoding/binary"
	"fmt"
	"math"

	"github.com/tidemark-io/tidemark/internal/engine/group/coordinator"
	"github.com/tidemark-io/tidemark/internal/engine/group/sharegroup"
	"github.com/tidemark-io/tidemark/internal/engine/group/sharestate"
)

// The records of share groups are not Kafka's. Their key type is the magic "TS". Values start with an int16 version, 0, and have
// compact strings and arrays.
//
//	key       │ "TS" │ group string │ kind int8 │ ...             value
//	group     0                                                  epoch int32
//	member    1 │ id string                                      epoch, previous epoch int32 │ rack, client id, host │ topics
//	position  2 │ topic id 16 │ partition int32                  next int64 │ leader epoch int32 │ token int32
//	page      3 │ topic id 16 │ partition int32 │ page int64     array of uvarints: gap before │ length - 1 │ deliveries + 65536 * failure
//	given up  4 │ topic id 16 │ partition int32                  total int64 │ array of first, last int64
//
// Failures and records of kind 4 exist from meta.LevelRelease0120 on.
const (
	typeShare    int16 = 'T'<<8 | 'S'
	versionShare int16 = 0
)

func encodeShare(r coordinator.ShareRecord) (key, value []byte) {
	key = append(appendString(appendInt16(nil, typeShare), r.Group), byte(r.Kind))
	if r.Kind == sharegroup.MemberKind {
		key = appendString(key, r.Member)
	}
	if r.Kind >= sharegroup.PositionKind {
		key = appendInt32(append(key, r.Partition.Topic[:]...), r.Partition.Index)
	}
	if r.Kind == sharegroup.PageKind {
		key = appendInt64(key, r.Page)
	}
	value = appendInt16(nil, versionShare)
	switch v := r.Value.(type) {
	case int32:
		return key, appendInt32(value, v)
	case sharegroup.Member:
		value = appendInt32(appendInt32(value, v.Epoch), v.PreviousEpoch)
		for _, text := range []string{v.Rack, v.ClientID, v.ClientHost} {
			value = appendCompactString(value, text)
		}
		return key, appendList(value, v.Topics, appendCompactString)
	case sharegroup.Position:
		return key, appendInt32(appendInt32(appendInt64(value, v.Next), v.LeaderEpoch), v.Token)
	case sharestate.GivenUp:
		return key, appendList(appendInt64(value, v.Total), v.Recent, func(b []byte, r sharestate.Range) []byte {
			return appendInt64(appendInt64(b, r.First), r.Last)
		})
	case []sharestate.Range:
		next := r.Page * sharestate.PageSize
		return key, appendList(value, v, func(b []byte, r sharestate.Range) []byte {
			for _, n := range [...]int64{r.First - next, r.Last - r.First, int64(r.Deliveries) | int64(r.Failure)<<16} {
				b = binary.AppendUvarint(b, uint64(n))
			}
			next = r.Last + 1
			return b
		})
	}
	return key, nil
}

func decodeShare(k *reader, value []byte) (coordinator.Record, error) {
	r := coordinator.ShareRecord{Group: k.string()}
	switch r.Kind = sharegroup.Kind(k.int8()); r.Kind {
	case sharegroup.GroupKind:
	case sharegroup.MemberKind:
		r.Member = k.string()
	case sharegroup.PositionKind, sharegroup.PageKind, sharegroup.GivenUpKind:
		copy(r.Partition.Topic[:], k.take(len(r.Partition.Topic)))
		r.Partition.Index = k.int32()
		if r.Kind == sharegroup.PageKind {
			r.Page = k.int64()
		}
	default:
		return nil, fmt.Errorf("%w: a share group record of kind %d", ErrMalformed, r.Kind)
	}
	if err := k.end("share group key"); err != nil || value == nil {
		return r, err
	}
	v := &reader{b: value, flexible: true}
	if version := v.int16(); version != versionShare && !v.failed {
		return nil, &VersionError{Record: "share group", Found: version, Newest: versionShare}
	}
	switch r.Kind {
	case sharegroup.GroupKind:
		r.Value = v.int32()
	case sharegroup.MemberKind:
		r.Value = sharegroup.Member{Epoch: v.int32(), PreviousEpoch: v.int32(), Rack: v.str(), ClientID: v.str(), ClientHost: v.str(), Topics: v.nameSet()}
	case sharegroup.PositionKind:
		r.Value = sharegroup.Position{Next: v.int64(), LeaderEpoch: v.int32(), Token: v.int32()}
	case sharegroup.PageKind:
		r.Value = v.page(r.Page)
	case sharegroup.GivenUpKind:
		r.Value = v.givenUp()
	}
	return r, v.end("share group value")
}

func (r *reader) page(page int64) (ranges []sharestate.Range) {
	next := page * sharestate.PageSize
	for range r.count(3) {
		first := next + int64(r.uvarint())
		next = first + int64(r.uvarint()) + 1
		outcome := r.uvarint()
		ranges = append(ranges, sharestate.Range{First: first, Last: next - 1, Deliveries: int16(outcome), Failure: sharestate.Failure(outcome >> 16)})
	}
	r.expect(sharestate.State{Next: math.MaxInt64, Pages: map[int64][]sharestate.Range{page: ranges}}.Valid())
	return ranges
}

func (r *reader) givenUp() sharestate.GivenUp {
	g := sharestate.GivenUp{Total: r.int64()}
	for range r.count(16) {
		g.Recent = append(g.Recent, sharestate.Range{First: r.int64(), Last: r.int64()})
	}
	return g
}
