package records

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/group/assignor"
	"github.com/tidemark-io/tidemark/internal/engine/group/coordinator"
	"github.com/tidemark-io/tidemark/internal/engine/group/sharegroup"
	"github.com/tidemark-io/tidemark/internal/engine/group/sharestate"
)

func TestShareRecordsKeepTheirBytes(t *testing.T) {
	id := assignor.Partition{Topic: [16]byte{0xaa}, Index: 7}
	const partition = "aa000000000000000000000000000000 00000007"
	for golden, r := range map[string]sharegroup.Record{
		"00 = 0000 00000005": {Value: int32(5)},
		"01 00016d = 0000 00000002 00000001 0272 0263 0268 02 0274": {Kind: sharegroup.MemberKind, Member: "m", Value: sharegroup.Member{
			Epoch: 2, PreviousEpoch: 1, Rack: "r", ClientID: "c", ClientHost: "h", Topics: []string{"t"},
		}},
		"02" + partition + "= 0000 0000000000000009 00000003 00000004": {
			Kind: sharegroup.PositionKind, Partition: id, Value: sharegroup.Position{Next: 9, LeaderEpoch: 3, Token: 4},
		},
		"03" + partition + "0000000000000001 = 0000 03 010200 020004": {
			Kind: sharegroup.PageKind, Partition: id, Page: 1, Value: []sharestate.Range{{First: 1025, Last: 1027}, {First: 1030, Last: 1030, Deliveries: 4}},
		},
		"03" + partition + "0000000000000000 = 0000 02 0100848008": {
			Kind: sharegroup.PageKind, Partition: id, Value: []sharestate.Range{{First: 1, Last: 1, Deliveries: 4, Failure: sharestate.Rejected}},
		},
		"04" + partition + "= 0000 0000000000000009 02 0000000000000003 0000000000000004": {
			Kind: sharegroup.GivenUpKind, Partition: id, Value: sharestate.GivenUp{Total: 9, Recent: []sharestate.Range{{First: 3, Last: 4}}},
		},
	} {
		want := coordinator.ShareRecord{Group: "g", Record: r}
		key, value, err := Encode(want)
		require.NoError(t, err)
		require.Equal(t, "5453000167"+strings.ReplaceAll(golden, " ", ""), fmt.Sprintf("%x=%x", key, value))
		got, err := Decode(key, value)
		require.NoError(t, err)
		require.Equal(t, want, got)
		for n := range value {
			_, err = Decode(key, value[:n])
			require.ErrorIs(t, err, ErrMalformed)
		}
		_, err = Decode(key, []byte{0, 1})
		require.ErrorContains(t, err, "version 1")
	}
}
