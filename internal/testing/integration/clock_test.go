package integration

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"google.golang.org/grpc"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/base/network"
	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/internal/testing/fakes3"
	"github.com/tidemark-io/tidemark/internal/testing/ledger"
	"github.com/tidemark-io/tidemark/internal/testing/simulation"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	clockYear      = 365 * 24 * time.Hour
	clockRetention = 5 * time.Minute
	pausedExpiry   = "nothing is removed by age here"
)

// withWrongClock makes a machine remove what it may within seconds, and returns the function that sets how far its clock is ahead.
func withWrongClock(m *nodetest.Machine) (setLead func(time.Duration)) {
	var lead atomic.Int64
	c := &m.Config
	c.Now = func() time.Time { return time.Now().Add(time.Duration(lead.Load())) }
	c.InitialTaskDelay, c.RetentionCheck = time.Second, time.Second
	c.Groups.OffsetsPartitions, c.Groups.OffsetsRetention, c.Groups.OffsetsRetentionCheck = 3, clockRetention, time.Second
	c.Streams.GCGrace, c.Streams.GCInterval, c.Streams.UploadInterval = 2*time.Second, time.Second, time.Second
	return func(d time.Duration) { lead.Store(int64(d)) }
}

func startForHours(t *testing.T, m *nodetest.Machine) *tableFixture {
	f := startTablesOn(t, m)
	var cancel context.CancelFunc
	f.ctx, cancel = context.WithTimeout(t.Context(), 3*time.Hour)
	t.Cleanup(cancel)
	return f
}

func (f *tableFixture) passTime(d time.Duration) { require.NoError(f.t, backoff.Sleep(f.ctx, d)) }

// readinessReport requires that the node is ready.
func (f *tableFixture) readinessReport() string {
	response, err := http.Get("http://" + f.machine.HTTPAddr() + "/readyz")
	require.NoError(f.t, err)
	defer func() { _ = response.Body.Close() }()
	text, err := io.ReadAll(response.Body)
	require.NoError(f.t, err)
	require.Equal(f.t, http.StatusOK, response.StatusCode, "%s", text)
	return string(text)
}

func (f *tableFixture) requireClockTrusted(isTrusted bool) {
	f.t.Helper()
	require.Equal(f.t, isTrusted, !strings.Contains(f.readinessReport(), pausedExpiry), f.readinessReport())
	require.Equal(f.t, isTrusted, strings.Contains(f.metrics(), "\ntidemark_clock_trusted 1\n"))
}

// requireGarbageGoes also shows that the metadata's clock has the right time.
func (f *tableFixture) requireGarbageGoes(objects func() int) {
	f.t.Helper()
	created, err := f.CreateTable(f.ctx, "garbage", f.rows("n int64", "[1]").Schema(), protocol.Options{})
	require.NoError(f.t, err)
	require.WithinDuration(f.t, time.Now(), time.UnixMilli(created.CreatedMs), 2*time.Second)
	f.passTime(15 * time.Second)
	before := objects()
	require.NoError(f.t, putBatches(f.ctx, f.plain, pathDescriptor("garbage"), "", f.rows("n int64", "[1]")))
	f.passTime(5 * time.Second)
	require.Greater(f.t, objects(), before)
	require.NoError(f.t, f.DropTable(f.ctx, "garbage"))
	f.passTime(15 * time.Second)
	require.LessOrEqual(f.t, objects(), before)
}

func countDataObjects(s3 *fakes3.Server) (n int) {
	for _, key := range s3.Keys() {
		if strings.Contains(key, "/DEFAULT/") {
			n++
		}
	}
	return n
}

func TestClock_NothingAcknowledgedIsLostWhileOneNodeIsAheadBehindOrJumps(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		s3 := fakes3.New(fakes3.Options{}).Start(t)
		var nodes []*tableFixture
		var setLead []func(time.Duration)
		var seeds []string
		for _, m := range nodetest.NewCluster(t, 3) {
			m.Config.Store = s3.StoreURL()
			m.Config.Cluster.SessionTimeout = 3 * time.Second
			setLead = append(setLead, withWrongClock(m))
			nodes = append(nodes, startForHours(t, m))
			seeds = append(seeds, m.Addr())
		}
		f := nodes[0]
		options := []kgo.Opt{kgo.SeedBrokers(seeds...), kgo.Dialer(network.Dial), kgo.MetadataMinAge(100 * time.Millisecond)}
		client, err := newKafkaClient(options...)
		require.NoError(t, err)
		defer client.Close()
		admin := kadm.NewClient(client)

		// Everything is younger than its retention by the right time, and older by the wrong ones.
		var books []*ledger.Ledger
		for _, storage := range []string{"disk", "object"} {
			_, err = admin.CreateTopic(f.ctx, 3, -1, map[string]*string{"tidemark.storage": &storage, "retention.ms": new("600000")}, storage)
			require.NoError(t, err)
			books = append(books, ledger.New(storage))
		}
		f.create("n int64", protocol.Options{Buckets: 3, RetentionMs: 600_000})
		var idle kadm.Offsets
		idle.AddOffset("disk", 0, 0, -1)
		groups := []string{"a", "b", "c"}
		for _, group := range groups {
			require.NoError(t, admin.CommitAllOffsets(f.ctx, group, idle))
		}
		tables, err := ledger.StartTables(f.ctx, ledger.TableOptions{
			Addrs: []string{f.address}, Table: "loaded", Buckets: 3, Writers: 1, Dial: []grpc.DialOption{flightDialer},
		})
		require.NoError(t, err)
		defer tables.Stop()
		for _, table := range []string{"loaded", "loaded_sums"} {
			_, err = f.AlterTable(f.ctx, table, protocol.Alteration{RetentionMs: new(int64(600_000))})
			require.NoError(t, err)
		}
		var loads []*ledger.Load
		for _, book := range books {
			load, err := ledger.StartLoad(book, ledger.LoadOptions{Client: options, Buffered: 1, Writers: []ledger.Writer{{Idempotent: true, MaxBytes: 20}}})
			require.NoError(t, err)
			defer load.Close()
			loads = append(loads, load)
		}

		for i, step := range []struct {
			node     int
			lead     time.Duration
			restarts bool
		}{
			{node: 0, lead: 15 * time.Minute}, {node: 0, lead: -clockYear}, {node: 1, lead: clockYear, restarts: true},
			{node: 2, lead: -15 * time.Minute, restarts: true}, {node: 2, lead: clockYear},
		} {
			wrong := nodes[step.node]
			if step.restarts {
				wrong.machine.CutPower(nodetest.Cut{})
			}
			setLead[step.node](step.lead)
			if step.restarts {
				wrong.machine.Start()
			}
			began := time.Now()
			f.write("n int64", fmt.Sprintf("[%d]", i))
			require.NoError(t, tables.WaitAcks(f.ctx, 20))
			for n, book := range books {
				loads[n].Resume()
				require.NoError(t, book.WaitAcks(f.ctx, book.Acks()+10))
				loads[n].Pause()
			}
			f.passTime(3 * time.Second)
			for _, other := range nodes {
				other.requireClockTrusted(other != wrong)
			}
			require.Equal(t, fmt.Sprintf("[%d]", i), f.read(tableclient.ReadOptions{From: tableclient.AtTime(began.Add(-2 * time.Second))}))
			setLead[step.node](0)
			f.passTime(3 * time.Second)
			wrong.requireClockTrusted(true)
		}

		require.NoError(t, tables.Finish(f.ctx))
		for n, book := range books {
			loads[n].Resume()
			require.NoError(t, loads[n].Stop(f.ctx))
			report, err := book.Verify(f.ctx, options...)
			require.NoError(t, err)
			require.NoError(t, report.Err())
		}
		starts, err := admin.ListStartOffsets(f.ctx, "disk", "object")
		require.NoError(t, err)
		starts.Each(func(start kadm.ListedOffset) { require.Zero(t, start.Offset, "%+v", start) })
		for _, group := range groups {
			offsets, err := admin.FetchOffsets(f.ctx, group)
			require.NoError(t, err)
			require.Len(t, offsets, 1)
		}
		setLead[0](clockYear)
		require.Equal(t, "[0] [1] [2] [3] [4]", f.all())
		f.requireGarbageGoes(func() int { return countDataObjects(s3) })
	})
}

func TestClock_ANodeThatDiffersFromItsStoreRemovesNothingByAge(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		s3 := fakes3.New(fakes3.Options{}).Start(t)
		m := nodetest.New(t)
		m.Config.Store = s3.StoreURL()
		withWrongClock(m)
		f := startForHours(t, m)
		client, err := newKafkaClient(kgo.SeedBrokers(m.Addr()))
		require.NoError(t, err)
		defer client.Close()
		admin := kadm.NewClient(client)
		for _, storage := range []string{"disk", "object"} {
			_, err = admin.CreateTopic(f.ctx, 1, -1, map[string]*string{"tidemark.storage": &storage, "retention.ms": new("300000")}, storage)
			require.NoError(t, err)
			require.NoError(t, client.ProduceSync(f.ctx, &kgo.Record{Topic: storage}).FirstErr())
		}
		var offsets kadm.Offsets
		offsets.AddOffset("disk", 0, 0, -1)
		require.NoError(t, admin.CommitAllOffsets(f.ctx, "g", offsets))
		f.create("n int64", protocol.Options{RetentionMs: clockRetention.Milliseconds()})
		f.write("n int64", "[1]")
		kept := func() (all []string) {
			starts, err := admin.ListStartOffsets(f.ctx, "disk", "object")
			require.NoError(t, err)
			starts.Each(func(start kadm.ListedOffset) {
				if start.Offset == 0 {
					all = append(all, start.Topic)
				}
			})
			if committed, _ := admin.FetchOffsets(f.ctx, "g"); len(committed) > 0 {
				all = append(all, "offsets")
			}
			return append(all, strings.Fields(f.all())...)
		}

		for _, storeLead := range []time.Duration{15 * time.Minute, -15 * time.Minute} {
			s3.SetClockOffset(storeLead)
			f.restart()
			f.passTime(time.Minute)
			f.requireClockTrusted(false)
			require.ElementsMatch(t, []string{"disk", "object", "offsets", "[1]"}, kept())
		}
		s3.SetClockOffset(0)
		f.passTime(time.Minute)
		f.requireClockTrusted(true)
		require.Len(t, kept(), 4)
		f.passTime(clockRetention)
		require.Empty(t, kept())
	})
}

func TestClock_NodesThatAgreeOverruleTheirStore(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		s3 := fakes3.New(fakes3.Options{}).Start(t)
		s3.SetClockOffset(clockYear)
		var nodes []*tableFixture
		for _, m := range nodetest.NewCluster(t, 2) {
			m.Config.Store = s3.StoreURL()
			withWrongClock(m)
			nodes = append(nodes, startForHours(t, m))
		}
		nodes[0].passTime(time.Minute)
		for _, f := range nodes {
			f.requireClockTrusted(true)
			require.Contains(t, f.readinessReport(), "the object store's clock is 87")
		}
		nodes[0].requireGarbageGoes(func() int { return countDataObjects(s3) })
	})
}

func TestClock_ALoneNodeHealsWhenItsClockReturns(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		m := nodetest.New(t)
		setLead := withWrongClock(m)
		setLead(clockYear)
		f := startForHours(t, m)
		f.create("n int64", protocol.Options{RetentionMs: clockRetention.Milliseconds()})
		f.write("n int64", "[1]")
		m.Stop()
		setLead(0)
		m.Start()
		f.passTime(clockRetention - time.Minute)
		f.write("n int64", "[2]")
		require.Equal(t, "[1] [2]", f.all())
		require.NotContains(t, f.readinessReport(), "clock")
		f.passTime(3 * time.Minute)
		require.Equal(t, "[2]", f.all())
		f.passTime(clockRetention)
		require.Empty(t, f.all())
		require.Contains(t, f.metrics(), "\ntidemark_clock_metadata_offset_seconds 0\n")
		f.requireGarbageGoes(func() int { return countFilesBelow(t, m, nodetest.DataDir) })
	})
}

// countFilesBelow counts the data objects of a store in a machine's directory.
func countFilesBelow(t *testing.T, m *nodetest.Machine, dir string) (n int) {
	entries, err := m.FS.List(dir)
	require.NoError(t, err)
	for _, entry := range entries {
		if entry.IsDir() {
			n += countFilesBelow(t, m, dir+"/"+entry.Name())
		} else if strings.HasSuffix(dir, "/DEFAULT") {
			n++
		}
	}
	return n
}
