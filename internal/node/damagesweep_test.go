package node_test

import (
	"fmt"
	"log/slog"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/cli/inspect"
	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/kafkalog"
	"github.com/tidemark-io/tidemark/vfs"
	"github.com/tidemark-io/tidemark/vfs/faultfs"
	"github.com/tidemark-io/tidemark/vfs/memfs"
)

const (
	accountsDir      = "data/accounts-0"
	accountsManifest = accountsDir + "/tidemark.synced.deleted"
	accountsEnd      = 18
)

// writeAccounts fills a stopped node's partition with three segments, each with an aborted and a committed transaction, and compacts
// the first. It returns the log's manifest as a crash would have left it.
func writeAccounts(t *testing.T, disk vfs.FS) []byte {
	env := kafkalog.NewEnv(kafkalog.EnvOptions{FS: disk, DataDir: nodetest.DataDir})
	config := kafkalog.DefaultConfig()
	config.Policy, config.IndexIntervalBytes, config.FileDeleteDelayMs = kafkalog.PolicyCompact, 100, 0
	l, err := kafkalog.Open(env, accountsDir, kafkalog.Options{Config: config, Contiguous: true})
	require.NoError(t, err)
	now := time.Now().UnixMilli()
	for segment := range int64(3) {
		for i, outcome := range []string{"aborted", "committed"} {
			builder := batch.NewBuilder(batch.BuilderOptions{HasProducer: true, ProducerID: 7, Transactional: true, BaseSequence: int32(4*segment) + int32(2*i)})
			builder.Add(now, fmt.Append(nil, "a", segment), []byte(outcome))
			builder.Add(now, fmt.Append(nil, "b", segment), []byte(outcome))
			records, err := builder.Build()
			require.NoError(t, err)
			for _, b := range []batch.Batch{records, batch.EndMarker(batch.EndMarkerOptions{ProducerID: 7, Commit: i == 1, Timestamp: now})} {
				_, err = l.Append(b, kafkalog.AppendOptions{})
				require.NoError(t, err)
			}
		}
		if segment < 2 {
			_, err = l.Roll()
			require.NoError(t, err)
		}
		if segment == 0 {
			_, err = l.Compact(t.Context(), kafkalog.CompactionOptions{LastStable: l.LogEnd()})
			require.NoError(t, err)
		}
	}
	require.NoError(t, l.Sync())
	manifest, err := vfs.ReadFile(disk, accountsManifest)
	require.NoError(t, err)
	require.NoError(t, env.Close())
	return manifest
}

// committedAccounts returns what a read_committed consumer gets, up to its first error.
func committedAccounts(t *testing.T, m *nodetest.Machine) (records []string) {
	c, err := kgo.NewClient(kgo.SeedBrokers(m.Addr()))
	require.NoError(t, err)
	defer c.Close()
	for offset := int64(0); offset < accountsEnd; {
		request := kmsg.NewPtrFetchRequest()
		from := kmsg.NewFetchRequestTopicPartition()
		from.FetchOffset, from.PartitionMaxBytes = offset, 1<<20
		request.IsolationLevel, request.Topics = 1, []kmsg.FetchRequestTopic{{Topic: "accounts", Partitions: []kmsg.FetchRequestTopicPartition{from}}}
		answer, err := c.SeedBrokers()[0].Request(within(t), fetchByName{request})
		require.NoError(t, err)
		options := kgo.ProcessFetchPartitionOpts{Offset: offset, IsolationLevel: kgo.ReadCommitted()}
		fetched, next := kgo.ProcessFetchPartition(options, &answer.(*kmsg.FetchResponse).Topics[0].Partitions[0], kgo.DefaultDecompressor(), nil)
		for _, r := range fetched.Records {
			records = append(records, fmt.Sprintf("%s=%s", r.Key, r.Value)) // in a compacted segment nothing proves an offset
		}
		if fetched.Err != nil || next <= offset {
			break
		}
		offset = next
	}
	return records
}

// fetchByName is a fetch in the last version with topics' names.
type fetchByName struct{ *kmsg.FetchRequest }

func (fetchByName) MaxVersion() int16 { return 12 }

func TestAfterAnyDamageToOneFileANodeServesTheCommittedRecordsOrACheckNamesTheFile(t *testing.T) {
	first := machine(t)
	first.Start()
	createTopic(t, client(t, first), 1, map[string]string{"cleanup.policy": "compact", "min.compaction.lag.ms": "3600000"}, "accounts")
	first.Stop()
	manifestAfterCrash := writeAccounts(t, first.FS)
	first.Start()
	want := committedAccounts(t, first)
	require.Equal(t, []string{"a0=committed", "b0=committed", "a1=committed", "b1=committed", "a2=committed", "b2=committed"}, want)
	first.Stop()

	sample := sweep.NewSample(t, 150)
	for _, clean := range []bool{true, false} {
		stopped := first.FS.Crash(memfs.CrashOptions{KeepUnsynced: 1})
		if !clean {
			require.NoError(t, stopped.Remove("data/.kafka_cleanshutdown"))
			require.NoError(t, vfs.WriteFileAtomic(stopped, accountsManifest, manifestAfterCrash))
		}
		for _, name := range tree(t, stopped, accountsDir) {
			data, err := vfs.ReadFile(stopped, name)
			if err != nil || path.Base(name) == "partition.metadata" { // a directory, or not the log's own
				continue
			}
			try := func(how string, damage func(vfs.FS) error) {
				t.Run(fmt.Sprintf("%s/%s/clean=%v", path.Base(name), how, clean), func(t *testing.T) {
					m := nodetest.New(t) // without the final check of its logs, which would find the damage
					m.Meta, m.FS = first.Meta, stopped.Crash(memfs.CrashOptions{KeepUnsynced: 1})
					m.Config.Log = slog.New(slog.DiscardHandler)
					require.NoError(t, damage(m.FS))
					serveDamagedAccounts(t, m, name, want)
				})
			}
			if path.Ext(name) == ".txnindex" || sweep.Whole() {
				try("deleted", func(disk vfs.FS) error { return disk.Remove(name) })
				try("emptied", func(disk vfs.FS) error { return vfs.WriteFileAtomic(disk, name, nil) })
			}
			for at := range data {
				if sample.Omits() {
					continue
				}
				changed := slices.Clone(data)
				changed[at] ^= 1
				try(fmt.Sprint("byte ", at), func(disk vfs.FS) error { return vfs.WriteFileAtomic(disk, name, changed) })
			}
		}
	}
}

// serveDamagedAccounts checks, serves and repairs a partition of which one file is damaged.
func serveDamagedAccounts(t *testing.T, m *nodetest.Machine, name string, want []string) {
	checked := inspect.CheckLog(m.FS, accountsDir, accountsEnd)
	m.Start()
	got := committedAccounts(t, m)
	m.Stop()
	require.Subset(t, want, got)
	if slices.Equal(want, got) {
		return
	}
	expected := path.Base(name)
	if info, err := m.FS.Stat(name); err == nil && info.Size() == 0 && name == kafkalog.RecordFile(accountsDir, 12) {
		expected += "|records below 18 were on disk" // after a crash, only the checkpoints know of the newest segment's records
	}
	require.Regexp(t, expected, fmt.Sprint(checked.Problems, checked.Repairs))

	plan, err := kafkalog.PlanRepair(m.FS, accountsDir, kafkalog.RepairOptions{Flushed: accountsEnd})
	require.NoError(t, err)
	_, err = plan.Apply()
	require.NoError(t, err)
	require.NoError(t, vfs.RemoveAll(m.FS, "data/.kafka_cleanshutdown"))
	m.Start()
	require.Subset(t, want, committedAccounts(t, m))
}

func TestOnAFullDiskOnlyThePartitionWaitsWhoseEndMustBeSetAside(t *testing.T) {
	m := machine(t)
	m.Start()
	c := client(t, m)
	createTopic(t, c, 1, nil, "orders")
	createTopic(t, c, 1, nil, "good")
	want := map[position]string{produce(t, c, "orders", 0, "kept"): "kept"}
	m.Stop()
	const segment = "data/orders-0/00000000000000000000.log"
	records, err := vfs.ReadFile(m.FS, segment)
	require.NoError(t, err)
	damaged := slices.Clone(records) // a whole batch, with an offset that is taken
	require.NoError(t, vfs.WriteFileAtomic(m.FS, segment, append(records, damaged...)))

	var full atomic.Bool
	full.Store(true)
	m.Wrap = func(base vfs.FS) vfs.FS {
		return faultfs.New(base, faultfs.When(func(op faultfs.Op) bool {
			return full.Load() && op.Kind == faultfs.OpWriteAt && strings.Contains(op.Name, "quarantine")
		}, faultfs.Always(faultfs.Fault{Err: syscall.ENOSPC})))
	}
	m.Start()
	isOffline := func() bool {
		_, body := get(t, m.HTTPAddr(), "/readyz")
		return strings.Contains(body, `"failed":["orders-0"]`)
	}
	require.True(t, isOffline())
	produce(t, client(t, m), "good", 0, "meanwhile")
	full.Store(false)
	require.Eventually(t, func() bool { return !isOffline() }, patience, time.Millisecond)
	require.Equal(t, want, consume(t, m, "orders"))
	require.True(t, inQuarantine(t, m.FS, damaged))
}
