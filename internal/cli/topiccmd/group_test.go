package topiccmd

import (
	"encoding/json"
	"io"
	"math/bits"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/shareapi"
)

// billing starts a server whose topic has ten records in each of two partitions. The group has committed offset 4 of the first.
func billing(t *testing.T) (run func(args string, result any) error) {
	run, _ = billingAt(t)
	return run
}

// billingAt is billing, and also returns the server's address.
func billingAt(t *testing.T) (run func(args string, result any) error, address string) {
	server, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(2, "orders"))
	require.NoError(t, err)
	t.Cleanup(server.Close)
	client, err := kgo.NewClient(kgo.SeedBrokers(server.ListenAddrs()...), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	require.NoError(t, err)
	defer client.Close()
	var records []*kgo.Record
	for i := range int32(20) {
		records = append(records, &kgo.Record{Topic: "orders", Partition: i % 2})
	}
	require.NoError(t, client.ProduceSync(t.Context(), records...).FirstErr())
	offsets := kadm.Offsets{}
	offsets.AddOffset("orders", 0, 4, -1)
	require.NoError(t, kadm.NewClient(client).CommitAllOffsets(t.Context(), "billing", offsets))
	return func(args string, result any) error {
		var out strings.Builder
		c := NewGroup()
		c.SetOut(&out)
		c.SetErr(io.Discard)
		c.SetArgs(append(strings.Fields(args), "--output", "json", "--server", server.ListenAddrs()[0]))
		if err := c.ExecuteContext(t.Context()); err != nil {
			return err
		}
		return json.Unmarshal([]byte(out.String()), result)
	}, server.ListenAddrs()[0]
}

func TestResetOffsetsStayWithinTheLogAndMoveOnlyWithExecute(t *testing.T) {
	run := billing(t)
	first := func(to int64) movedOffset { return movedOffset{Topic: "orders", Current: 4, New: to} }
	second := movedOffset{Topic: "orders", Partition: 1, Current: -1, New: 10}
	for args, want := range map[string][]movedOffset{
		"--to start":                {first(0)},
		"--to 99":                   {first(10)},
		"--by -100":                 {first(0)},
		"--by 9223372036854775807":  {first(10)},
		"--by 1 --topic orders":     {first(5)},
		"--to end --topic orders:1": {second},
		"--to end --topic orders --topic orders:1": {first(10), second},
	} {
		var got []movedOffset
		require.NoError(t, run("reset-offsets billing "+args, &got), args)
		require.Equal(t, want, got, args)
	}
	require.NoError(t, run("reset-offsets billing --by 3 --execute", new(any)))
	var lags []groupLag
	require.NoError(t, run("lag billing", &lags))
	require.Equal(t, []partitionLag{{Topic: "orders", Committed: 7, End: 10, Lag: 3}, {Topic: "orders", Partition: 1, Committed: -1, End: 10, Lag: 10}}, lags[0].Partitions)
	require.EqualValues(t, 13, lags[0].Total)
}

func TestAResetIsRefusedWhileTheGroupHasMembers(t *testing.T) {
	run, address := billingAt(t)
	member, err := kgo.NewClient(kgo.SeedBrokers(address), kgo.ClientID("app"), kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"))
	require.NoError(t, err)
	defer member.Close()
	require.NoError(t, member.PollFetches(t.Context()).Err())
	require.ErrorContains(t, run("reset-offsets billing --to start", new(any)), "app at ")
}

func TestOffsetsAreDeletedOnlyWithExecute(t *testing.T) {
	run := billing(t)
	for _, args := range []string{"", "--execute"} {
		var got []forgottenOffset
		require.NoError(t, run("delete-offsets billing --topic orders "+args, &got))
		require.Equal(t, []forgottenOffset{{Topic: "orders", Committed: 4}}, got)
	}
	require.Error(t, run("delete-offsets billing --topic orders", nil))
}

func TestMistakesAreRefused(t *testing.T) {
	run := billing(t)
	for args, want := range map[string]string{
		"reset-offsets billing":                          "either --to or --by",
		"reset-offsets billing --to 1 --by 1":            "either --to or --by",
		"reset-offsets billing --by x":                   "--by is a number",
		"reset-offsets billing --to 1 --topic orders:-1": "--topic wants",
		"reset-offsets unknown --to 1":                   "has committed nothing",
		"delete-offsets billing":                         "needs --topic",
		"delete-offsets billing --topic orders:1":        "has committed nothing there",
		"lag unknown":                                    `"unknown"`,
	} {
		require.ErrorContains(t, run(args, nil), want, args)
	}
	live := kadm.DescribedGroup{Group: "billing", Members: []kadm.DescribedGroupMember{{ClientID: "app", ClientHost: "host"}}}
	require.ErrorContains(t, refuseLive("move offsets", live), "app at host")
}

func TestTopicsAndTheirPartitionsAreTakenAsAList(t *testing.T) {
	topics, err := parseTopics(NewGroup(), []string{"a:0, 1, b\nc:2", "7"})
	require.NoError(t, err)
	require.Equal(t, map[string][]int32{"a": {0, 1}, "b": nil, "c": {2}, "7": nil}, topics)
}

func TestTheEffectOfAResetIsThatOnEachRecord(t *testing.T) {
	const end = 8
	for finished := range 1 << end { // a bit for each offset
		progress := shareapi.Progress{Next: int64(bits.Len(uint(finished)))}
		for offset := range progress.Next {
			last := len(progress.Unfinished) - 1
			switch {
			case finished>>offset&1 == 1:
			case last >= 0 && progress.Unfinished[last][1] == offset-1:
				progress.Unfinished[last][1] = offset
			default:
				progress.Unfinished = append(progress.Unfinished, [2]int64{offset, offset})
			}
		}
		for start := range int64(end) {
			for to := start; to <= end; to++ {
				below, from := uint(1<<to-1<<start), uint(1<<end-1<<to)
				want := shareapi.ResetEffect{Skips: int64(bits.OnesCount(below &^ uint(finished))), Repeats: int64(bits.OnesCount(from & uint(finished)))}
				require.Equal(t, want, progress.EffectOfReset(to, start), "%+v from %d to %d", progress, start, to)
			}
		}
	}
}
