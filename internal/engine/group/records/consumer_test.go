package records_test

import (
	"encoding/hex"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	cg "github.com/tidemark-io/tidemark/internal/engine/group/consumergroup"
	"github.com/tidemark-io/tidemark/internal/engine/group/coordinator"
	"github.com/tidemark-io/tidemark/internal/engine/group/records"
)

const zeroTopicID = "00000000000000000000000000000000"

// consumerRecords are values as Kafka's schemas lay them out, a field between spaces.
var consumerRecords = map[string]cg.Record{
	"0000 00000002 01 00 08 0000000000000007": {Kind: cg.GroupKind, Value: &cg.GroupEpoch{Epoch: 2, TopicsHash: 7}},
	"0000 00000002 00":                        {Kind: cg.TargetEpochKind, Value: &cg.TargetEpoch{Epoch: 2}},
	"0000 0269 00 0263 0268 02 0274 01 00000005 00 01 00 0c 01 00000006 02 0270 0209 00 00": {
		Kind: cg.MemberKind, Key: "m", Value: &cg.Subscription{
			InstanceID: "i", ClientID: "c", ClientHost: "h", Topics: []string{"t"}, RebalanceMs: 5,
			Classic: &cg.Classic{SessionMs: 6, Protocols: []cg.Protocol{{Name: "p", Metadata: []byte{9}}}},
		},
	},
	"0000 00 00 01 01 01 0272 00000000 0275 01 00 01 00": {Kind: cg.MemberKind, Key: "m", Value: &cg.Subscription{Regex: "r", Assignor: "u"}},
	"0000 02 " + zeroTopicID + " 02 00000003 00 00":      {Kind: cg.TargetKind, Key: "m", Value: cg.Target{{Index: 3}}},
	"0000 00000004 00000002 01 01 02 " + zeroTopicID + " 02 00000003 01 00 05 02 00000002 00": {
		Kind: cg.CurrentKind, Key: "m",
		Value: &cg.Current{Epoch: 4, PreviousEpoch: 2, Phase: cg.Unrevoked, Assigned: cg.Owned{}, Revoking: cg.Owned{{Index: 3}: 2}},
	},
	"0000 02 0274 0000000000000000 0000000000000009 00": {Kind: cg.RegexKind, Key: "t+", Value: &cg.Resolved{Topics: []string{"t"}, AtMs: 9}},
}

func TestConsumerGroupRecordsHaveKafkasLayout(t *testing.T) {
	for want, r := range consumerRecords {
		record := coordinator.ConsumerRecord{Group: "g", Record: r}
		key, value, err := records.Encode(record)
		require.NoError(t, err)
		require.Equal(t, strings.ReplaceAll(want, " ", ""), hex.EncodeToString(value))
		decoded, err := records.Decode(key, value)
		require.NoError(t, err)
		require.Equal(t, record, decoded)
		for n := range len(value) {
			_, err := records.Decode(key, value[:n])
			require.ErrorIs(t, err, records.ErrMalformed)
		}
		_, err = records.Decode(key, []byte{0, 1})
		require.ErrorAs(t, err, new(*records.VersionError))
	}
}

func FuzzConsumerGroupRecords(f *testing.F) {
	for _, r := range consumerRecords {
		key, value, _ := records.Encode(coordinator.ConsumerRecord{Group: "g", Record: r})
		f.Add(key, value)
	}
	f.Fuzz(func(t *testing.T, key, value []byte) {
		r, err := records.Decode(key, value)
		if _, ours := r.(coordinator.ConsumerRecord); err != nil || !ours {
			return
		}
		key, value, err = records.Encode(r)
		require.NoError(t, err)
		again, err := records.Decode(key, value)
		require.NoError(t, err)
		require.Equal(t, r, again)
	})
}
